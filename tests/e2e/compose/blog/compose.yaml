# Traefik routes by labels: a host to the blog, and a path of it, without its prefix, to the comments.
x-common: &common
  image: h9s-test.invalid/busybox:1.37
  pull_policy: never
  restart: unless-stopped
  stop_grace_period: 1s

services:
  # It never runs: h9s leaves it out, and the test does not ask Compose for it.
  traefik:
    image: traefik:v3.1
    pull_policy: never
    restart: unless-stopped
    command:
      - --providers.docker
      - --providers.docker.exposedbydefault=false
      - --entrypoints.web.address=:80
    ports: ["80:80"]
    volumes:
      - /var/run/docker.sock:/var/run/docker.sock:ro

  blog:
    <<: *common
    command: [sh, -c, "echo blog ${RELEASE} >/www/index.html; exec httpd -f -p 2368 -h /www"]
    labels:
      - traefik.enable=true
      - traefik.http.routers.blog.rule=Host(`blog.example`)
      - traefik.http.routers.blog.entrypoints=web
      - traefik.http.services.blog.loadbalancer.server.port=2368

  comments:
    <<: *common
    command: [sh, -c, "echo comments ${RELEASE} >/www/index.html; exec httpd -f -p 8080 -h /www"]
    volumes:
      - comments:/www
    labels:
      traefik.enable: "true"
      traefik.http.routers.comments.rule: Host(`blog.example`) && PathPrefix(`/comments`)
      traefik.http.routers.comments.entrypoints: web
      traefik.http.routers.comments.middlewares: strip
      traefik.http.middlewares.strip.stripprefix.prefixes: /comments
      traefik.http.services.comments.loadbalancer.server.port: "8080"

volumes:
  comments:
