"""An HTTP service that takes a while to start, and refuses the requests beyond its capacity.

Arguments: the port, the seconds of its start, the requests that it serves in a second, and a file. Replica 0 serves
the number in that file as the metric `queue`; without the file no replica serves it. Datagrams are echoed.
"""

import os
import selectors
import socket
import sys
import time

port, start, capacity, queue_file = int(sys.argv[1]), float(sys.argv[2]), float(sys.argv[3]), sys.argv[4]
time.sleep(start)
address = (os.environ["POD_IP"], port)
listener = socket.create_server(address)
datagrams = socket.socket(type=socket.SOCK_DGRAM)
datagrams.bind(address)
waiting = selectors.DefaultSelector()
for each in (listener, datagrams):
    waiting.register(each, selectors.EVENT_READ)
requests, tokens, filled_at = 0, 0.0, 0.0
print("listening", flush=True)


def metrics():
    page = f"# TYPE requests_total counter\nrequests_total {requests}\n"
    try:
        with open(queue_file) as file:
            return page + f"queue {file.read() if os.environ['CODECO_INDEX'] == '0' else 0}\n"
    except FileNotFoundError:
        return page


def answer(request):
    global requests, tokens, filled_at
    if request.startswith(b"GET /metrics"):
        return "200 OK", metrics()
    now = time.monotonic()
    requests, tokens, filled_at = requests + 1, min(capacity / 4, tokens + (now - filled_at) * capacity), now
    if tokens < 1:
        return "503 Service Unavailable", ""
    tokens -= 1
    return "200 OK", ""


while True:
    for key, _ in waiting.select():
        if key.fileobj is listener:
            waiting.register(listener.accept()[0], selectors.EVENT_READ)
        elif key.fileobj is datagrams:
            datagrams.sendto(*datagrams.recvfrom(2048))
        else:
            try:
                request = key.fileobj.recv(4096)
                if not request:
                    raise ConnectionError
                status, body = answer(request)
                key.fileobj.sendall(f"HTTP/1.1 {status}\r\ncontent-length: {len(body)}\r\n\r\n{body}".encode())
            except OSError:
                waiting.unregister(key.fileobj)
                key.fileobj.close()
