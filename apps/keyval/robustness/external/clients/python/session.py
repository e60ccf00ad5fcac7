"""What programs in Python do with etcd, against the server at HOST:PORT: session.py HOST PORT."""
import sys
import threading

import etcd3

HOST, PORT = sys.argv[1], int(sys.argv[2])


def connect():
    return etcd3.client(host=HOST, port=PORT, timeout=30)


client = connect()

# Keys.
client.put("fruit/apple", "green")
client.put("fruit/pear", "yellow")
value, meta = client.get("fruit/apple")
assert value == b"green" and meta.version == 1, (value, meta)
assert client.get("nothing") == (None, None)
found = [(meta.key, value) for value, meta in client.get_prefix("fruit/", sort_order="descend")]
assert found == [(b"fruit/pear", b"yellow"), (b"fruit/apple", b"green")], found
assert client.replace("fruit/apple", "green", "red") and not client.replace("fruit/apple", "green", "blue")
assert client.put_if_not_exists("fruit/plum", "blue") and not client.put_if_not_exists("fruit/plum", "red")
assert client.delete("fruit/pear") and not client.delete("fruit/pear")

# A transaction.
t = client.transactions
succeeded, answers = client.transaction(
    compare=[t.value("fruit/apple") == "red", t.version("fruit/pear") == 0],
    success=[t.put("fruit/pear", "ripe"), t.get("fruit/apple")],
    failure=[t.delete("fruit/apple")],
)
assert succeeded and answers[1][0][0] == b"red", answers

# A watch.
events, cancel = client.watch_prefix("fruit/")
threading.Thread(target=lambda: (client.put("fruit/fig", "1"), client.delete("fruit/fig"))).start()
seen = [(type(next(events)).__name__) for _ in range(2)]
assert seen == ["PutEvent", "DeleteEvent"], seen
cancel()

# A lease, whose end deletes the key.
lease = client.lease(600)
client.put("leased", "x", lease)
assert list(lease.refresh())[0].TTL == 600
assert 0 < lease.remaining_ttl <= 600 and list(lease.keys) == [b"leased"]
lease.revoke()
assert client.get("leased") == (None, None)

# A lock. (With Debian's python3-tenacity, the package cannot wait for one that is taken.)
lock, other = client.lock("door", ttl=600), connect().lock("door", ttl=600)
assert lock.acquire() and lock.is_acquired() and not other.is_acquired()
assert lock.release()
assert other.acquire() and other.is_acquired() and not lock.is_acquired()
assert other.release()
