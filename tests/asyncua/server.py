"""An OPC UA server for the stories. Its arguments are its URL and its application URI."""

import asyncio
import sys

from asyncua import Server, ua


async def main(url: str, uri: str) -> None:
    server = Server()
    await server.init()
    server.set_endpoint(url)
    server.set_security_policy([ua.SecurityPolicyType.NoSecurity])
    await server.set_application_uri(uri)
    await server.nodes.objects.add_variable("ns=1;s=Pressure", "Pressure", 6.5)
    async with server:
        await asyncio.Event().wait()


asyncio.run(main(*sys.argv[1:]))
