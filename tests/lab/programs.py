"""The programs that pods and hosts of these tests run: plain Python, without anything of h9s's."""

from __future__ import annotations

#: SERVER TIMEOUT: answers its name over HTTP, and to every datagram, on port 8080. Told to stop, it accepts
#: nobody any more, and finishes what it has accepted: so whoever is led to it too late notices.
SERVER = r"""
import os, select, signal, socket, sys, threading

name = os.environ.get("POD_NAME") or socket.gethostname()
# A handler in Python would wait for the next request if the signal came just before select().
stop_reader, stop_writer = os.pipe()
os.set_blocking(stop_writer, False)
signal.set_wakeup_fd(stop_writer)
signal.signal(signal.SIGTERM, lambda *_: None)


def answer(connection):
    with connection:
        connection.settimeout(float(sys.argv[1]))
        try:
            request = b""
            while b"\r\n\r\n" not in request and (part := connection.recv(4096)):
                request += part
            if request:
                head = f"HTTP/1.0 200 OK\r\nContent-Length: {len(name)}\r\n\r\n"
                connection.sendall((head + name).encode())
        except OSError:
            pass


streams = socket.create_server(("", 8080), backlog=512)
streams.setblocking(False)
datagrams = socket.socket(socket.AF_INET, socket.SOCK_DGRAM)
datagrams.bind(("", 8080))
stopping = False
threads = []
while True:
    ready, _, _ = select.select([streams, datagrams, stop_reader], [], [], 0 if stopping else None)
    stopping = stopping or stop_reader in ready
    if streams in ready:
        try:
            connection, _ = streams.accept()
        except OSError:
            continue
        connection.setblocking(True)
        thread = threading.Thread(target=answer, args=(connection,))
        thread.start()
        threads = [one for one in threads if one.is_alive()] + [thread]
    elif datagrams in ready:
        _, peer = datagrams.recvfrom(4096)
        datagrams.sendto(name.encode(), peer)
    elif stopping:
        break
streams.close()
for thread in threads:
    thread.join()
"""

#: TALK TIMEOUT TARGET ...: asks each target (tcp:HOST:PORT or udp:HOST:PORT, and /N for N times), waits for
#: each answer for so many seconds, and prints who answered, one JSON object:
#: {target: {"names": [...], "problems": [...]}}.
TALK = r"""
import json, socket, sys, time
from concurrent.futures import ThreadPoolExecutor

timeout = float(sys.argv[1])


def ask(kind, host, port):
    if kind == "udp":
        with socket.socket(socket.AF_INET, socket.SOCK_DGRAM) as sender:
            sender.settimeout(1)
            sender.connect((socket.gethostbyname(host), port))
            end = time.monotonic() + timeout
            while True:
                # A datagram may get lost, as a packet of a connection may.
                sender.send(b"?")
                try:
                    return sender.recv(4096).decode()
                except TimeoutError:
                    if time.monotonic() > end:
                        raise
    with socket.create_connection((host, port), timeout=timeout) as connection:
        connection.sendall(b"GET / HTTP/1.0\r\n\r\n")
        answer = b""
        while part := connection.recv(4096):
            answer += part
    head, _, body = answer.partition(b"\r\n\r\n")
    if b" 200 " not in head.split(b"\r\n")[0] + b" ":
        raise OSError(f"answered {head[:40]!r}")
    return body.decode()


def try_target(target):
    where, _, times = target.partition("/")
    kind, host, port = where.split(":")
    names, problems = set(), []
    for _ in range(int(times or 1)):
        try:
            names.add(ask(kind, host, int(port)))
        except OSError as error:
            problems.append(f"{type(error).__name__}: {error}")
            if len(problems) >= 2:
                break
    return {"names": sorted(names), "problems": problems}


with ThreadPoolExecutor(16) as pool:
    results = list(pool.map(try_target, sys.argv[2:]))
print(json.dumps(dict(zip(sys.argv[2:], results))))
"""

#: LOAD HOST PORT THREADS PAUSE TIMEOUT LEAST: asks with a new connection each time, until its standard input
#: has ended and it has so many answers or a failure. Says "begun" after the first answer, then one JSON
#: object: how many were answered, by whom, and every failure.
LOAD = r"""
import json, socket, sys, threading, time

host, port, count, pause = sys.argv[1], int(sys.argv[2]), int(sys.argv[3]), float(sys.argv[4])
timeout, least = float(sys.argv[5]), int(sys.argv[6])
ended = threading.Event()
began = threading.Event()
lock = threading.Lock()
answered, problems = {}, []


def ask():
    with socket.create_connection((host, port), timeout=timeout) as connection:
        connection.sendall(b"GET / HTTP/1.0\r\n\r\n")
        answer = b""
        while part := connection.recv(4096):
            answer += part
    head, _, body = answer.partition(b"\r\n\r\n")
    if b" 200 " not in head.split(b"\r\n")[0] + b" " or not body:
        raise OSError(f"half an answer: {answer[:60]!r}")
    return body.decode()


def is_over():
    with lock:
        return ended.is_set() and (problems or sum(answered.values()) >= least)


def work():
    while not is_over():
        begin = time.monotonic()
        try:
            name = ask()
            with lock:
                answered[name] = answered.get(name, 0) + 1
            began.set()
        except OSError as error:
            with lock:
                took = time.monotonic() - begin
                problems.append(f"{time.time():.3f} after {took:.3f} s: {type(error).__name__}: {error}")
        time.sleep(pause)


threads = [threading.Thread(target=work) for _ in range(count)]
for thread in threads:
    thread.start()
while not began.wait(0.05):
    if len(problems) > 50:
        break
print("begun", flush=True)
sys.stdin.read()
ended.set()
for thread in threads:
    thread.join()
print(json.dumps({"answered": answered, "problems": problems}))
"""
