# Builds the image of a node: docker build -f Containerfile -t aeorsync .

FROM python:3.11-slim

COPY pyproject.toml requirements.lock README.md LICENSE /src/
COPY tests/tools/release/man_pages.py /src/tests/tools/release/
COPY aeorsync /src/aeorsync
# Installs the locked versions, which the tests use.
RUN grep -o '^[^ ]*==[^ ]*' /src/requirements.lock > /src/versions \
 && pip install --no-cache-dir --constraint /src/versions /src \
 && rm -r /src

# A volume inherits the owner of its mount point.
RUN useradd --uid 1000 --home-dir /data --create-home aeorsync && install --owner 1000 --directory /keys
USER 1000
WORKDIR /data
VOLUME /data
EXPOSE 6830
ENTRYPOINT ["aeorsync"]
CMD ["start"]
