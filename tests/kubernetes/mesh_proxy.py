"""The proxy that mesh.py starts in a pod's network."""
import asyncio
import contextlib
import socket
import struct

SO_ORIGINAL_DST = 80
LIFETIME_S = 3600


async def relay(reader, writer):
    with contextlib.suppress(OSError), contextlib.closing(writer):
        while data := await reader.read(65536):
            writer.write(data)
            await writer.drain()


async def serve(reader, writer):
    with contextlib.suppress(OSError), contextlib.closing(writer):
        port, address = struct.unpack('!2xH4s8x', writer.get_extra_info('socket').getsockopt(socket.SOL_IP, SO_ORIGINAL_DST, 16))
        answers, requests = await asyncio.open_connection(socket.inet_ntoa(address), port, local_addr=('127.0.0.6', 0))
        await asyncio.gather(relay(reader, requests), relay(answers, writer))


async def main():
    async with await asyncio.start_server(serve, '0.0.0.0', 15006):
        await asyncio.sleep(LIFETIME_S)


if __name__ == '__main__':
    asyncio.run(main())
