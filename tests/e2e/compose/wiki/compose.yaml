# No volume has a name: the database is in its image's VOLUME, the attachments in an anonymous volume.
x-common: &common
  pull_policy: never
  restart: unless-stopped

services:
  db:
    <<: *common
    image: h9s-test.invalid/self-hosted/postgres:1
    environment:
      POSTGRES_PASSWORD: wiki
      RELEASE: ${RELEASE}

  wiki:
    <<: *common
    image: h9s-test.invalid/self-hosted/postgres:1
    command: [sleep, "3600"]
    stop_grace_period: 1s
    depends_on: [db]
    environment:
      PGHOST: db
      PGPASSWORD: wiki
      RELEASE: ${RELEASE}
    volumes:
      - /attachments
