# Builds the image of a node: docker build -f Containerfile -t aeorsync .

FROM python:3.15-slim

COPY pyproject.toml requirements.lock README.md LICENSE /src/
COPY build_hooks /src/build_hooks
COPY aeorsync /src/aeorsync
# Installs the locked versions, which the tests use.
RUN grep -o '^[^ ]*==[^ ]*' /src/requirements.lock > /src/versions \
 && pip install --no-cache-dir --constraint /src/versions /src \
 && rm -r /src

# The LGPL requires this notice. The license text is installed with the package.
RUN mkdir -p /usr/share/doc/aeorsync \
 && cp /usr/local/lib/python3*/site-packages/zeroconf-*.dist-info/licenses/COPYING /usr/share/doc/aeorsync/COPYING.zeroconf \
 && echo "This image contains python-zeroconf, unmodified, under the GNU LGPL 2.1 or later (COPYING.zeroconf)." \
   "Its source is at https://github.com/python-zeroconf/python-zeroconf." > /usr/share/doc/aeorsync/NOTICE

# A volume inherits the owner of its mount point.
RUN useradd --uid 1000 --home-dir /data --create-home aeorsync && install --owner 1000 --directory /keys
USER 1000
WORKDIR /data
VOLUME /data
EXPOSE 6830
ENTRYPOINT ["aeorsync"]
CMD ["start"]
