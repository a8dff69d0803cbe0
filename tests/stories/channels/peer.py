"""Both ends of the channel in the stories. `peer.py server` listens on PORT. `peer.py client FOLDER` runs each job
that appears in FOLDER as NAME.job, and keeps NAME.out up to date with its findings."""
import base64, concurrent.futures, glob, hashlib, json, os, random, resource, socket, struct, sys, threading, time, traceback

PORT = 9000
BLOCK = random.Random(1).randbytes(1 << 18)
FRAME = 12_500
NOTES = []


def start(function, *arguments):
    threading.Thread(target=function, args=arguments, daemon=True).start()


def own_address():
    """The machine's address in the lab. Connecting a UDP socket sends nothing."""
    with socket.socket(type=socket.SOCK_DGRAM) as probe:
        probe.connect(("10.99.0.1", PORT))
        return probe.getsockname()[0]


def accept_key(key):
    """RFC 6455, section 4.2.2."""
    return base64.b64encode(hashlib.sha1(key + b"258EAFA5-E914-47DA-95CA-C5AB0DC85B11").digest())


def unmask(mask, payload):
    return bytes(byte ^ mask[index % 4] for index, byte in enumerate(payload))


def serve(connection):
    with connection, connection.makefile("rb") as stream:
        connection.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        word, *rest = stream.readline().split() or [b""]
        if word == b"who":
            connection.sendall(own_address().encode())
        elif word == b"count":
            connection.sendall(b"%d" % sum(map(len, iter(lambda: stream.read1(1 << 18), b""))))
        elif word == b"note":
            NOTES.append(rest[0].decode())
        elif word == b"notes":
            connection.sendall(json.dumps(sorted(NOTES)).encode())
        elif word == b"reset":
            connection.setsockopt(socket.SOL_SOCKET, socket.SO_LINGER, struct.pack("ii", 1, 0))
        elif word == b"file":
            for number in range(int(rest[0])):
                connection.sendall(struct.pack("Q", number) + BLOCK[8:])
        elif word == b"frames":
            arrivals = [(time.time(), struct.unpack_from("d", frame)[0]) for frame in iter(lambda: stream.read(FRAME), b"")]
            arrivals = arrivals[len(arrivals) // 4:]
            delays = sorted(at - sent for at, sent in arrivals)
            rate = (len(arrivals) - 1) * FRAME * 8 / (arrivals[-1][0] - arrivals[0][0])
            connection.sendall(json.dumps([rate, delays[len(delays) // 2], delays[len(delays) * 99 // 100]]).encode())
        elif word == b"GET":
            headers = dict(line.strip().split(b": ") for line in iter(stream.readline, b"\r\n"))
            connection.sendall(b"HTTP/1.1 101 Switching Protocols\r\nUpgrade: websocket\r\nConnection: Upgrade\r\n"
                               b"Sec-WebSocket-Accept: %s\r\n\r\n" % accept_key(headers[b"Sec-WebSocket-Key"]))
            while frame := stream.read(14):
                connection.sendall(b"\x82\x08" + unmask(frame[2:6], frame[6:]))


def echo(datagrams):
    """Marks are counted instead, and their number is told on request."""
    marks = 0
    while True:
        payload, sender = datagrams.recvfrom(1 << 16)
        if payload == b"mark":
            marks += 1
        elif payload.startswith(b"note "):
            NOTES.append(payload[5:].decode())
        else:
            datagrams.sendto(b"%d" % marks if payload == b"marks?" else payload, sender)


def server():
    datagrams = socket.socket(type=socket.SOCK_DGRAM)
    datagrams.bind(("", PORT))
    start(echo, datagrams)
    listener = socket.create_server(("", PORT))
    while True:
        start(serve, listener.accept()[0])


def entrance():
    return os.environ["SERVER_CHANNEL_HOST"], int(os.environ["SERVER_CHANNEL_PORT"])


def call(line, address=None):
    connection = socket.create_connection(address or entrance())
    connection.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
    connection.sendall(line + b"\n")
    return connection


def answer(connection):
    with connection:
        return b"".join(iter(lambda: connection.recv(1 << 16), b"")).decode()


def job_who(found, address=None):
    found["entrance"] = os.environ.get("SERVER_CHANNEL_HOST") and entrance()
    found["who"] = answer(call(b"who", address and tuple(address)))


def job_leave_notes(found, name, address):
    """Sends a note and closes at once, in each way. Every caller's datagram comes from the same port."""
    address = tuple(address)
    call(b"note %s-closed" % name.encode(), address).close()
    with call(b"note %s-reset" % name.encode(), address) as connection:
        connection.setsockopt(socket.SOL_SOCKET, socket.SO_LINGER, struct.pack("ii", 1, 0))
    with socket.socket(type=socket.SOCK_DGRAM) as datagrams:
        datagrams.bind(("", 9_999))
        datagrams.sendto(b"note %s-datagram" % name.encode(), address)


def job_own_name(found):
    """Calls the receiver by its own name and port, on which this sender listens too."""
    with socket.create_server(("", PORT)), socket.create_server(("", PORT + 1)), datagram_socket() as datagrams:
        found["address"] = socket.gethostbyname("server"), PORT
        found["who"] = answer(call(b"who", ("server", PORT)))
        datagrams.connect(("server", PORT))
        datagrams.send(BLOCK[:20_000])
        found["isEchoed"] = datagrams.recv(1 << 16) == BLOCK[:20_000]
        try:
            call(b"who", ("server", PORT + 1))
        except ConnectionRefusedError:
            found["isOtherPortRefused"] = True


def job_notes(found):
    found["notes"] = json.loads(answer(call(b"notes")))


def job_who_again(found):
    """Notes when each receiver has first and last answered, and the longest time without any answer."""
    found.update(gap=0, failed=0, first={}, last={})
    before = time.time()
    while "stop" not in found:
        try:
            who = answer(call(b"who"))
            now = time.time()
            found["first"].setdefault(who, now)
            found["last"][who], found["gap"], before = now, max(found["gap"], now - before), now
        except OSError:
            found["failed"] += 1
        time.sleep(0.02)


def job_basics(found):
    found["byName"] = answer(call(b"who", ("server.channel", entrance()[1])))
    connection = call(b"count")
    connection.sendall(BLOCK)
    connection.shutdown(socket.SHUT_WR)
    found["afterHalfClose"] = int(answer(connection))
    try:
        answer(call(b"reset"))
    except ConnectionResetError:
        found["isReset"] = True
    datagrams = socket.socket(type=socket.SOCK_DGRAM)
    datagrams.settimeout(1)
    found["echoed"] = []
    for size in (0, 100, 20_000):
        while True:
            datagrams.sendto(BLOCK[:size], entrance())
            try:
                if datagrams.recv(1 << 16) == BLOCK[:size]:
                    break
            except TimeoutError:
                pass
        found["echoed"].append(size)


def job_echoes(found):
    """Counts the datagrams of one socket that come back."""
    datagrams = socket.socket(type=socket.SOCK_DGRAM)
    datagrams.settimeout(0.2)
    found["echoed"] = 0
    while "stop" not in found:
        datagrams.sendto(b"echo", entrance())
        try:
            datagrams.recv(16)
            found["echoed"] += 1
            time.sleep(0.05)
        except TimeoutError:
            pass


def datagram_socket():
    """No job sends a datagram twice, so a timeout is a loss."""
    datagrams = socket.socket(type=socket.SOCK_DGRAM)
    datagrams.settimeout(120)
    return datagrams


def job_queries(found, count, keep=False):
    """Asks for the addresses of `count` names (RFC 1035, section 4.1), each from a new socket, eight at a time."""
    most = resource.getrlimit(resource.RLIMIT_NOFILE)[1]
    resource.setrlimit(resource.RLIMIT_NOFILE, (most, most))
    found["answered"], lock, kept = 0, threading.Lock(), []

    def ask(numbers):
        for number in numbers:
            question = b"\x07n%06d\x04test\0\0\x01\0\x01" % number
            query = struct.pack(">6H", number % 65536, 0x100, 1, 0, 0, 0) + question
            datagrams = datagram_socket()
            datagrams.sendto(query, entrance())
            reply, source = datagrams.recvfrom(512)
            assert (source, reply[:2], reply[12:len(query)]) == (entrance(), query[:2], question), reply
            assert socket.inet_ntoa(reply[-4:]) == "192.0.2.7", reply
            with lock:
                found["answered"] += 1
                kept.append(datagrams) if keep and len(kept) < most - 100 else datagrams.close()

    with concurrent.futures.ThreadPoolExecutor(8) as pool:
        list(pool.map(ask, [range(first, count, 8) for first in range(8)]))
    for datagrams in kept:
        datagrams.close()


def job_burst(found):
    """Sends the first datagrams of a socket without a pause, in rounds that a socket of the default size holds."""
    found["echoed"] = 0
    with datagram_socket() as datagrams:
        for sizes in [[0, 1, 100] * 33 + [65_507]] * 3:
            payloads = [BLOCK[index:index + size] for index, size in enumerate(sizes)]
            for payload in payloads:
                datagrams.sendto(payload, entrance())
            for payload in payloads:
                assert datagrams.recv(1 << 16) == payload, found
                found["echoed"] += 1


def job_hold(found):
    with datagram_socket() as datagrams:
        datagrams.sendto(b"mine", entrance())
        datagrams.recv(16)
        found.update(entrance=entrance(), port=datagrams.getsockname()[1])
        while "stop" not in found:
            time.sleep(0.01)


def socket_at(port):
    """Takes a port as soon as it is free."""
    datagrams = socket.socket(type=socket.SOCK_DGRAM)
    while not datagrams.getsockname()[1]:
        try:
            datagrams.bind(("127.0.0.1", port))
        except OSError:
            time.sleep(0.001)
    return datagrams


def job_inherit(found, port, address):
    """Sends from another's port: once with a socket that closes at once, and later with one that waits."""
    found["answers"] = 0
    with socket_at(port) as datagrams:
        datagrams.sendto(b"mark", tuple(address))
    time.sleep(0.02)
    with socket_at(port) as datagrams:
        datagrams.sendto(b"not mine", tuple(address))
        datagrams.settimeout(0.05)
        while "stop" not in found:
            try:
                found["answers"] += bool(datagrams.recv(16))
            except TimeoutError:
                pass


def job_send_and_close(found, count):
    for _ in range(count):
        with datagram_socket() as datagrams:
            datagrams.sendto(b"mark", entrance())


def job_marks(found):
    with datagram_socket() as datagrams:
        datagrams.sendto(b"marks?", entrance())
        found["marks"] = int(datagrams.recv(16))


def job_file(found, blocks, pause):
    """Reads a block each `pause` seconds, and the rest at once when told to stop."""
    found.update(gap=0, blocks=0)
    stream = call(b"file %d" % blocks).makefile("rb")
    for number in range(blocks):
        began = time.time()
        assert stream.read(len(BLOCK)) == struct.pack("Q", number) + BLOCK[8:], number
        found.update(gap=max(found["gap"], number and time.time() - began), blocks=number + 1)
        time.sleep(0 if "stop" in found else pause)
    assert stream.read() == b""


def job_websocket(found, pause):
    """Sends the time in each message. `answered` is that of the latest message that has come back."""
    key, mask = base64.b64encode(os.urandom(16)), os.urandom(4)
    connection = call(b"GET / HTTP/1.1\r\nHost: server\r\nUpgrade: websocket\r\nConnection: Upgrade\r\n"
                      b"Sec-WebSocket-Version: 13\r\nSec-WebSocket-Key: %s\r\n\r" % key)
    stream = connection.makefile("rb")
    assert accept_key(key) in b"".join(iter(stream.readline, b"\r\n"))

    def send():
        while True:
            connection.sendall(b"\x82\x88" + mask + unmask(mask, struct.pack("d", time.time())))
            time.sleep(pause)

    start(send)
    found.update(gap=0, at=time.time())
    while "stop" not in found:
        sent, = struct.unpack("=2xd", stream.read(10))
        found.update(gap=max(found["gap"], time.time() - found["at"]), at=time.time(), answered=sent)


def job_frames(found, rate, seconds):
    connection, began = call(b"frames"), time.time()
    for number in range(int(rate * seconds / 8 / FRAME)):
        time.sleep(max(0, began + number * FRAME * 8 / rate - time.time()))
        connection.sendall(struct.pack("d", time.time()) + BLOCK[8:FRAME])
    connection.shutdown(socket.SHUT_WR)
    found["rate"], found["p50"], found["p99"] = json.loads(answer(connection))


def job_flood(found):
    found["bytes"], connection = 0, call(b"count")
    while "stop" not in found:
        found["bytes"] += connection.send(BLOCK)


def run(found, kind, *arguments):
    try:
        globals()["job_" + kind](found, *arguments)
    except Exception:
        found["error"] = traceback.format_exc()
    found["done"] = True


def client(folder):
    jobs = {}
    while True:
        for path in glob.glob(folder + "/*.job"):
            with open(path) as file:
                start(run, jobs.setdefault(path[:-4], {}), *json.load(file))
            os.remove(path)
        for name, found in list(jobs.items()):
            if os.path.exists(name + ".stop"):
                found["stop"] = True
            if "done" in found:
                del jobs[name]
            with open(name + ".new", "w") as file:
                file.write(json.dumps(found))
            os.rename(name + ".new", name + ".out")
        time.sleep(0.05)


server() if sys.argv[1] == "server" else client(sys.argv[2])
