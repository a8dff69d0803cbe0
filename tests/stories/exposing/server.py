"""Answers each request and each datagram with its version. Arguments: the version and the port."""

import os
import signal
import socket
import sys
import threading

version, address = sys.argv[1].encode(), (os.environ["POD_IP"], int(sys.argv[2]))
# Requests that are under way at the stop signal are still answered.
signal.signal(signal.SIGTERM, lambda *_: threading.Timer(0.5, os._exit, [0]).start())
datagrams = socket.socket(type=socket.SOCK_DGRAM)
datagrams.bind(address)


def echo():
    while True:
        payload, peer = datagrams.recvfrom(2048)
        datagrams.sendto(version + b" " + payload, peer)


def answer(connection):
    with connection:
        if connection.recv(2048):
            connection.sendall(b"HTTP/1.0 200 OK\r\n\r\n" + version)


threading.Thread(target=echo, daemon=True).start()
listener = socket.create_server(address)
while True:
    threading.Thread(target=answer, args=[listener.accept()[0]], daemon=True).start()
