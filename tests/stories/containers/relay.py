"""`relay.py NAME PORT [RECEIVER]` listens on all addresses, for TCP and UDP, and answers each line as `answer` says.
It resolves RECEIVER once, at its start, as nginx does."""
import os, socket, struct, sys, threading

NAME, PORT = sys.argv[1], int(sys.argv[2])
RESOLVED = {name: socket.gethostbyname(name) for name in sys.argv[3:]}
NOTES = []
WAITING = []


def ask(kind, host, port, *words):
    with socket.socket(type=socket.SOCK_STREAM if kind == "tcp" else socket.SOCK_DGRAM) as peer:
        peer.settimeout(3)
        peer.connect((RESOLVED.get(host, host), int(port)))
        peer.send(" ".join(words).encode() + b"\n")
        return peer.recv(1 << 16).decode()


def leave_note(source, destination, port, note):
    """Hands the gateway a datagram with any addresses (RFC 791 and RFC 768)."""
    payload = b"note " + note.encode()
    header = struct.pack(">BBHIBB", 0x45, 0, 28 + len(payload), 0, 64, 17)
    addresses = socket.inet_aton(source) + socket.inet_aton(destination)
    checksum = 0xFFFF - sum(struct.unpack(">9H", header + addresses)) % 0xFFFF
    datagram = struct.pack(">4H", PORT, int(port), 8 + len(payload), 0) + payload
    with open("/proc/net/arp") as table:
        gateway = bytes.fromhex(table.readlines()[1].split()[3].replace(":", ""))
    with socket.socket(socket.AF_PACKET, socket.SOCK_DGRAM) as link:
        link.sendto(header + struct.pack(">H", checksum) + addresses + datagram, ("eth0", 0x800, 0, 0, gateway))
    return "sent"


def answer(line, caller):
    word, *rest = line.decode().split()
    try:
        if word in ("tcp", "udp"):
            return ask(word, *rest)
        if word == "call":
            WAITING.append(socket.create_connection((rest[0], int(rest[1]))))
            WAITING[-1].send(b"who\n")
            return "connected"
        if word == "collect":
            return WAITING.pop().recv(1 << 16).decode()
        if word == "note":
            NOTES.extend(rest)
        if word == "forge":
            return leave_note(*rest)
        if word == "variable":
            return os.environ.get(rest[0], "unset")
        if word == "address":
            return socket.gethostbyname(socket.gethostname())
        return {"who": NAME, "caller": caller}.get(word) or ",".join(NOTES)
    except OSError as error:
        return type(error).__name__


def serve_datagrams(datagrams):
    while True:
        line, caller = datagrams.recvfrom(1 << 16)
        reply = answer(line, caller[0])
        # The port from which a note claims to come would answer the answer.
        if not line.startswith(b"note "):
            datagrams.sendto(reply.encode(), caller)


def serve(connection, caller):
    with connection, connection.makefile("rb") as stream:
        if line := stream.readline():
            connection.sendall(answer(line, caller[0]).encode())


datagrams = socket.socket(type=socket.SOCK_DGRAM)
datagrams.bind(("", PORT))
threading.Thread(target=serve_datagrams, args=[datagrams], daemon=True).start()
listener = socket.create_server(("", PORT))
while True:
    threading.Thread(target=serve, args=listener.accept(), daemon=True).start()
