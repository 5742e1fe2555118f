# Three nodes on this machine, to try out a cluster: docker compose up
# For a server to keep your files on, see docker/compose.yaml.
# They listen at http://localhost:6830, 6831 and 6832; without the 127.0.0.1 below, other machines reach them, too.
services:
  a: &node
    image: aeorsync
    build: { context: ., dockerfile: Containerfile }
    hostname: a
    environment: &cluster
      # One identity file makes them one cluster; the first node to start writes it.
      AEORSYNC_AUTH: file:///keys/identity
      AEORSYNC_PEERS: http://a:6830,http://b:6831,http://c:6832
      AEORSYNC_PORT: 6830
    ports: ["127.0.0.1:6830:6830"]
    volumes: ["data-a:/data", "keys:/keys"]
    healthcheck:
      test: python -c "import urllib.request as r; r.urlopen('http://localhost:$$AEORSYNC_PORT/system/ready')"
    stop_grace_period: 30s
    restart: unless-stopped

  b:
    <<: *node
    hostname: b
    environment: { <<: *cluster, AEORSYNC_PORT: 6831 }
    ports: ["127.0.0.1:6831:6831"]
    volumes: ["data-b:/data", "keys:/keys"]

  c:
    <<: *node
    hostname: c
    environment: { <<: *cluster, AEORSYNC_PORT: 6832 }
    ports: ["127.0.0.1:6832:6832"]
    volumes: ["data-c:/data", "keys:/keys"]

volumes: { data-a: , data-b: , data-c: , keys: }
