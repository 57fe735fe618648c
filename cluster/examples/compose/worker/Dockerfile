ARG BASE=busybox
FROM ${BASE}
COPY count.sh /count.sh
CMD ["sh", "/count.sh"]
