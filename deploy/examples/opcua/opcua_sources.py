#!/usr/bin/env python3
"""Lists the OPC UA servers that this node reaches as sources of CODECO.

    python3 opcua_sources.py --folder FEATURES_DIR --class plc opc.tcp://plc.local:4840

Each URL is a server or a discovery server. The program asks it for the servers that it knows, reads one variable of
each, and writes what it finds into the agent's folder of features. It uses no security and no user name.
"""

import argparse
import asyncio
import json
import logging
import time
from dataclasses import dataclass
from datetime import UTC, datetime
from pathlib import Path

from asyncua import Client, ua

# Server_ServerStatus_CurrentTime, which every server has (OPC 10000-5, «ServerStatusType»).
CURRENT_TIME = "i=2258"
# Seconds in which a server must have answered all of one look.
DEADLINE_SECONDS = 10
# A node lists no more sources than these.
SERVERS_MAX = 256


@dataclass
class Server:
    """A server that was found. It stays listed when it stops answering, so that it becomes stale."""

    url: str
    name: str
    # Time of the last good value on this node's clock, because the server's may be wrong.
    last_data: float | None = None


async def discover(url: str, servers: dict[str, Server]) -> None:
    """Adds the servers that `url` knows. The id of each is its application URI, which outlasts a new address."""
    async with asyncio.timeout(DEADLINE_SECONDS):
        found = await Client(url).connect_and_find_servers()
    for application in found:
        uri = application.ApplicationUri
        urls = [url for url in application.DiscoveryUrls or [] if url.startswith("opc.tcp://")]
        if not uri or not urls or application.ApplicationType == ua.ApplicationType.DiscoveryServer:
            continue
        if uri in servers:
            servers[uri].url = urls[0]
        elif len(servers) < SERVERS_MAX:
            servers[uri] = Server(urls[0], application.ApplicationName.Text or "")
        else:
            logging.warning("%s is left out: there are more than %d servers", uri, SERVERS_MAX)


async def read(server: Server, variable: str) -> None:
    """Reads the variable. A bad status raises an error."""
    async with asyncio.timeout(DEADLINE_SECONDS), Client(server.url) as client:
        await client.get_node(variable).read_data_value()
    server.last_data = time.time()


def rfc3339(seconds: float) -> str:
    return datetime.fromtimestamp(seconds, UTC).isoformat(timespec="milliseconds")


def write(path: Path, source_class: str, servers: dict[str, Server], expires: float) -> None:
    """Replaces the file at once, so that the agent never reads half of it."""
    sources = [
        {
            "class": source_class,
            "id": uri,
            "address": server.url,
            "attributes": {"name": server.name},
            "expires": rfc3339(expires),
            **({"lastData": rfc3339(server.last_data)} if server.last_data else {"state": "unknown"}),
        }
        for uri, server in sorted(servers.items())
    ]
    draft = path.with_name(f".{path.name}.new")
    draft.write_text(json.dumps(sources, indent=2), encoding="utf-8")
    draft.replace(path)


async def main() -> None:
    parser = argparse.ArgumentParser(description="Lists OPC UA servers as sources of CODECO.")
    parser.add_argument("urls", nargs="+", metavar="URL", help="a server or a discovery server")
    parser.add_argument("--folder", type=Path, required=True, help="the agent's --features-dir")
    parser.add_argument("--class", dest="source_class", required=True, help="a SourceClass with `folder: {}`")
    parser.add_argument("--variable", default=CURRENT_TIME, help="node id to read, such as 'ns=2;s=Pressure'")
    parser.add_argument("--period", type=float, default=10, help="seconds between two looks")
    options = parser.parse_args()
    logging.getLogger("asyncua").setLevel(logging.ERROR)
    path = options.folder / f"opcua-{options.source_class}.json"
    servers: dict[str, Server] = {}
    failures: set[str] = set()
    while True:
        looks = [discover(url, servers) for url in options.urls]
        results = await asyncio.gather(*looks, return_exceptions=True)
        looks = [read(server, options.variable) for server in servers.values()]
        results += await asyncio.gather(*looks, return_exceptions=True)
        urls = [*options.urls, *(server.url for server in servers.values())]
        earlier, failures = failures, {f"{url}: {error!r}" for url, error in zip(urls, results) if error}
        for failure in sorted(failures - earlier):
            logging.warning("%s", failure)
        # The entries outlast two slow rounds. They expire only if this program has ended.
        expires = time.time() + 3 * (options.period + 2 * DEADLINE_SECONDS)
        write(path, options.source_class, servers, expires)
        await asyncio.sleep(options.period)


if __name__ == "__main__":
    asyncio.run(main())
