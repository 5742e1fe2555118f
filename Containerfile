# Builds the image of a node: docker build -f Containerfile -t aeorsync .

# The version counts commits. Neither git nor the history gets into the image.
FROM python:3.11-slim AS version
RUN apt-get update && apt-get install -y --no-install-recommends git
COPY tests/tools/release/version.py /src/tests/tools/release/
COPY aeorsync/__init__.py /src/aeorsync/
# A pattern may match nothing, as in an unpacked archive; one source has to exist.
COPY LICENSE .gi[t] /src/.git/
RUN python /src/tests/tools/release/version.py

FROM python:3.11-slim

COPY pyproject.toml requirements.lock README.md LICENSE /src/
COPY tests/tools/release/man_pages.py tests/tools/release/version.py /src/tests/tools/release/
COPY aeorsync /src/aeorsync
COPY --from=version /src/aeorsync/version.txt /src/aeorsync/
# With the versions that the tests ran with.
RUN grep -o '^[^ ]*==[^ ]*' /src/requirements.lock > /src/versions \
 && pip install --no-cache-dir --constraint /src/versions /src \
 && rm -r /src

# Volumes take the owner of the folder that they cover.
RUN useradd --uid 1000 --home-dir /data --create-home aeorsync && install --owner 1000 --directory /keys
USER 1000
WORKDIR /data
VOLUME /data
EXPOSE 6830
ENTRYPOINT ["aeorsync"]
CMD ["start"]
