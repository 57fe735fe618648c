# A poll. The web application queues votes in a cache, and a worker counts them in a database.
#
#   howbectl stack deploy -c compose.yaml poll
#   curl -d tea http://NODE:8088/     # votes
#   curl http://NODE:8088/            # prints the counts
services:
  web:
    image: python
    command: [python3, /app/web.py]
    configs:
      - {source: web, target: /app/web.py}
    environment:
      QUESTION: ${QUESTION:-Tea or coffee?}
    ports: ["${PORT:-8088}:8000"]
    networks: [queue, data]
    depends_on:
      cache: {condition: service_healthy}
      db: {condition: service_healthy}

  worker:
    build:
      context: worker
      args:
        BASE: ${BASE:-busybox}
    networks: [queue, data]
    depends_on: [cache, db]

  cache:
    image: redis
    networks: [queue]
    healthcheck: &answers
      test: [CMD, redis-cli, ping]
      interval: 2s

  db:
    image: redis
    command: redis-server --protected-mode no --appendonly yes --appendfsync always
    volumes: ["counts:/data"]
    networks: [data]
    healthcheck: *answers

configs:
  web: {file: web.py}

volumes:
  counts:

networks:
  queue:
  data:
