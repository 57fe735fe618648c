#!/bin/sh
# Moves votes from the cache to the database.
trap 'exit 0' TERM

# Sends one command. The input stays open until Redis hangs up: it does not wait for a client that has left.
redis() {
  nc -w 3 "$1" 6379 -e timeout 5 sh -c 'printf "%s\r\nQUIT\r\n" "$0"; cat >&3' "$2" 3>&1 | tr -d '\r'
}

while :; do
  answer=$(redis cache "BLPOP votes 2")
  [ -n "$answer" ] || sleep 1
  choice=$(echo "$answer" | sed -n 5p)
  [ -n "$choice" ] || continue
  until redis db "HINCRBY counts $choice 1" | grep -q '^:'; do sleep 1; done
  echo "counted $choice"
done
