# Holds the lock "report" until you press Enter, and then makes a fenced write.

import contextlib, re, sys, threading, time, types
from keyval import KeyvalError, call


@contextlib.contextmanager
def lock(name, ttl=15):
    """Wait for the lock, and hold it until the block ends."""
    if not re.fullmatch(r"[\w.-]+", name, re.ASCII):
        raise ValueError("a lock's name can have only letters, digits and _.-")
    queue = f"_locks/{name}/"
    renewed, done = time.monotonic(), threading.Event()
    lease = call("POST", "/leases", {"ttl": ttl})["id"]
    key = queue + lease

    def renew():
        nonlocal renewed
        while not done.wait(ttl / 5):
            sent = time.monotonic()
            try:
                call("POST", f"/leases/{lease}/keepalive")
                renewed = sent
            except KeyvalError as error:
                if error.code != "unavailable":
                    done.set()

    def held():
        if time.monotonic() > renewed + 0.8 * ttl:
            done.set()
        return not done.is_set()

    threading.Thread(target=renew, daemon=True).start()
    try:
        put = {"op": "put", "key": key, "value": "", "lease": lease}
        token = call("POST", "/txn", {"success": [put]})["revision"]
        while True:  # read our key and the one before it
            page = call("GET", "/keys", prefix=queue, newest_before=token + 1, limit=2,
                        keys_only="true", consistency="linearizable")
            keys = [item["key"] for item in page["items"]]
            if key not in keys:
                raise KeyvalError("lease_not_found", f"lost the place in {queue}")
            if keys == [key]:
                break
            with contextlib.suppress(KeyvalError):
                call("GET", "/watch", key=keys[1], since=page["revision"], wait=5)
        fence = {"key": key, "target": "create_revision", "op": "=", "value": token}
        yield types.SimpleNamespace(held=held, token=token, fence=fence)
    finally:
        done.set()
        with contextlib.suppress(KeyvalError):  # the lease expires anyway
            call("DELETE", f"/leases/{lease}")


if __name__ == "__main__":
    with lock("report") as report:
        print(f"holding the lock with token {report.token}; press Enter to finish", flush=True)
        sys.stdin.readline()
        put = {"op": "put", "key": "shop/report", "value": str(report.token)}
        txn = {"compare": [report.fence], "success": [put]}
        stored = report.held() and call("POST", "/txn", txn)["succeeded"]
        print("done" if stored else "lost the lock")
