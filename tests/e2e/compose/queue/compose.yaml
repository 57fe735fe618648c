# Redis starts late, and only its image has a health check. The indexer fails its own check for a while.
x-common: &common
  image: h9s-test.invalid/self-hosted/redis:1
  pull_policy: never
  restart: unless-stopped
  stop_grace_period: 1s
  environment:
    RELEASE: ${RELEASE}

services:
  redis:
    <<: *common
    command: [sh, -c, "sleep 4; exec redis-server --protected-mode no --appendonly yes --appendfsync always"]

  worker:
    <<: *common
    depends_on:
      redis: { condition: service_healthy }
    healthcheck: { disable: true }
    command:
      - sh
      - -c
      - |
        found=/data/redis-at-first-start-of-$$RELEASE
        [ -e $$found ] || redis-cli -h redis ping >$$found 2>&1
        exec sleep 3600

  indexer:
    <<: *common
    image: h9s-test.invalid/busybox:1.37
    tmpfs: [/scratch]
    command: [sh, -c, "sleep 6; touch /scratch/up; exec sleep 3600"]
    healthcheck:
      test: [CMD, test, -e, /scratch/up]
      interval: 2s
      retries: 1
