"""Calls the service `web` over its channel, once for each file `call` that appears in a folder, and writes `answer`."""

import os
import pathlib
import socket
import sys
import time

folder = pathlib.Path(sys.argv[1])
address = (os.environ["WEB_CHANNEL_HOST"], int(os.environ["WEB_CHANNEL_PORT"]))
(folder / "address").write_text(f"{address[0]}:{address[1]}")
while True:
    time.sleep(0.05)
    if not (folder / "call").exists():
        continue
    kind = socket.SOCK_DGRAM if (folder / "call").read_text() == "udp" else socket.SOCK_STREAM
    (folder / "call").unlink()
    with socket.socket(type=kind) as caller:
        try:
            caller.connect(address)
            caller.send(b"GET / HTTP/1.1\r\n\r\n")
            answer = caller.recv(2048).decode()
        except OSError as error:
            answer = repr(error)
    (folder / "next").write_text(answer)
    (folder / "next").rename(folder / "answer")
