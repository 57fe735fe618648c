# One folder with content, parts of it in other services, and another folder mounted inside it.
# The test adds what git should not or cannot keep: a large file, and the empty library/albums/empty.
x-common: &common
  image: h9s-test.invalid/busybox:1.37
  pull_policy: never
  restart: always
  command: [sleep, "3600"]
  stop_grace_period: 1s
  environment:
    RELEASE: ${RELEASE}

services:
  server:
    <<: *common
    volumes:
      - ./library:/library
      - ./settings:/library/settings

  importer:
    <<: *common
    volumes:
      - ./library/upload:/upload:z
      - ./missing:/cache

  gallery:
    <<: *common
    volumes:
      - ./library/thumbs:/thumbs:ro
