# The server starts after a one-shot migration. Nobody waits for the seed, which has no `restart` either.
x-client: &client
  image: h9s-test.invalid/self-hosted/postgres:1
  pull_policy: never
  stop_grace_period: 1s
  environment:
    PGHOST: db
    PGPASSWORD: tracker
    RELEASE: ${RELEASE}

services:
  db:
    image: h9s-test.invalid/self-hosted/postgres:1
    pull_policy: never
    restart: always
    environment:
      POSTGRES_PASSWORD: tracker
    volumes:
      - database:/var/lib/postgresql/data
    healthcheck:
      test: [CMD, pg_isready, --host=127.0.0.1]
      interval: 2s
      start_period: 5m

  migrate:
    <<: *client
    depends_on:
      db: { condition: service_healthy }
    # It takes a while, so that a server which does not wait finds the old schema.
    command:
      - psql
      - --command=create table if not exists migrations (release int)
      - --command=select pg_sleep(2)
      - --command=insert into migrations values (${RELEASE})

  seed:
    <<: *client
    depends_on:
      migrate: { condition: service_completed_successfully }
    command:
      - psql
      - --command=create table if not exists seeds (release int)
      - --command=insert into seeds values (${RELEASE})

  server:
    <<: *client
    restart: always
    depends_on:
      migrate: { condition: service_completed_successfully }
    volumes:
      - state:/state
    command:
      - sh
      - -c
      - |
        found=/state/schema-at-first-start-of-$$RELEASE
        [ -e $$found ] || psql -Atc 'select max(release) from migrations' >$$found 2>&1
        exec sleep 3600

volumes:
  database:
  state:
