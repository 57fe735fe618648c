# Each service runs observer.py. Together they use the keys that decide what a container sees.
x-observer: &observer
  image: h9s-test.invalid/python:latest
  entrypoint: [python3, /observer.py]
  # Nothing answers there, so no query leaves the machine.
  dns: [127.0.0.1]
  volumes:
    - ./observer.py:/observer.py:ro
    - ${OUT}:/out

services:
  db:
    <<: *observer
    command: [db]
    container_name: ${PREFIX}-store
    environment: {LISTEN: "1"}
    healthcheck: &listens
      test: [CMD, python3, -c, "import socket; socket.create_connection(('127.0.0.1', 7000))"]
      interval: 1s
      start_period: 10m
    networks:
      default: {aliases: [database, db.shop.test]}
    volumes:
      - ./observer.py:/observer.py:ro
      - ${OUT}:/out
      - data:/data
      - filled:/etc/python3.11

  # Its name stands for its own address, as under Compose.
  cache:
    <<: *observer
    command: [cache]
    environment: {LISTEN: "1"}
    healthcheck: *listens
    deploy: {endpoint_mode: dnsrr}

  migrate:
    <<: *observer
    command: [migrate, db]
    environment: {TASK: "1"}
    depends_on:
      db: {condition: service_healthy}

  app:
    <<: *observer
    command: [app, cache, db, database, db.shop.test, "${PREFIX}-store"]
    init: true
    env_file: app.env
    environment:
      LISTEN: "1"
      FLUSH_TO: db
      PRICE: "$$5 and $$(LISTEN)"
      EMPTY: ""
      KUBERNETES_SERVICE_HOST: from-the-file
    ports: ["${PORT}:7000"]
    stop_signal: SIGUSR1
    depends_on:
      db: {condition: service_healthy}
      cache: {condition: service_healthy}
      migrate: {condition: service_completed_successfully}

  guest:
    <<: *observer
    command: [guest, db]
    network_mode: service:app
    dns: []
    restart: always

  tuned:
    <<: *observer
    command: [tuned]
    hostname: box
    user: "1234:4321"
    group_add: ["77"]
    working_dir: /tmp
    tty: true
    stdin_open: true
    read_only: true
    cap_drop: [ALL]
    cap_add: [CHOWN]
    security_opt: ["no-new-privileges:true"]
    ulimits: {nofile: {soft: 2000, hard: 3000}, core: 0}
    sysctls: {net.core.somaxconn: 777}
    mem_limit: 200m
    cpus: 0.5
    shm_size: 100m
    tmpfs: ["/scratch:size=8m"]
    devices: ["/dev/zero:/dev/extra"]
    extra_hosts: ["printer=192.0.2.9"]
    dns_search: [office.test]
    dns_opt: ["timeout:3"]
    volumes:
      - ./observer.py:/observer.py:ro
      - ${OUT}:/out
      - data:/shared:ro

  mail:
    <<: *observer
    command: [mail]
    hostname: mail.shop.test
    environment: {STUBBORN: "1"}
    stop_grace_period: 4s

  ldap:
    <<: *observer
    command: [ldap]
    hostname: ldap
    domainname: shop.test
    secrets: [token]
    configs: [{source: settings, target: /etc/app.conf, mode: 0o444}]

  machine:
    <<: *observer
    command: [machine]
    network_mode: host
    hostname: plex

volumes:
  data:
  filled:
secrets:
  token: {environment: TOKEN}
configs:
  settings: {content: "colour=blue"}
