# How the poll runs on several machines.
#
#   DB_NODE=NODE howbectl stack deploy -c compose.yaml -c production.yaml poll
services:
  web:
    deploy:
      replicas: 2
      update_config: {parallelism: 1, order: start-first}
      resources:
        limits: {memory: 128M}
        reservations: {cpus: "0.01", memory: 16M}

  worker:
    deploy:
      mode: global
      restart_policy: {condition: any}

  db:
    deploy:
      placement:
        constraints: ["node.hostname == ${DB_NODE:?name the node that keeps the data}"]
