# Increments shop/invoice-number with a compare-and-swap, and prints the new number.

import random, time
from keyval import call, text


def update(key, change):
    """Store and return change(old), which may run several times. old is None for a new key."""
    while True:
        read = call("POST", "/txn", {"success": [{"op": "get", "key": key}]})
        old = read["results"][0].get("item")
        value = change(text(old, "value") if old else None)
        revision = old["mod_revision"] if old else 0
        compare = [{"key": key, "target": "mod_revision", "op": "=", "value": revision}]
        if old:
            compare.append({"key": key, "target": "value", "op": "=", "value": text(old, "value")})
        put = {"op": "put", "key": key, "value": value, "keep_lease": bool(old)}
        if call("POST", "/txn", {"compare": compare, "success": [put]})["succeeded"]:
            return value
        time.sleep(random.uniform(0, 0.05))


if __name__ == "__main__":
    print(update("shop/invoice-number", lambda old: str(int(old or 0) + 1)))
