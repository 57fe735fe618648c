services:
  nginx:
    image: nginx:1
    restart: always
    ports: ["8080:80"]
    networks: [proxy]
    volumes: ["./nginx.conf:/etc/nginx/nginx.conf:ro"]
networks:
  proxy:
    external: true
