# One server with TLS and a backup disk. docs/reference/running.md has the commands to begin.
name: aeorsync-server

services:
  server:
    image: aeorsync
    build: { context: .., dockerfile: Containerfile }
    # The server listens on port 6830 of the host, and announces the host's name and addresses.
    network_mode: host
    environment:
      AEORSYNC_TLS: auto
    volumes:
      - data:/data
      # A folder of user 1000, on another disk than Docker's volumes.
      - /mnt/backup/aeorsync:/backup
    healthcheck:
      test: >-
        python -c "import ssl, urllib.request as r;
        r.urlopen('https://localhost:6830/system/ready', context=ssl._create_unverified_context())"
      interval: 10s
      start_period: 2m
    stop_grace_period: 30s
    restart: unless-stopped

volumes:
  data:
