# Prints the keys under shop/, and prints them again whenever they change.

import json, logging, time
from keyval import KeyvalError, call, text


def follow(prefix):
    """Yield the keys under prefix, and yield them again after they change."""
    last = None
    while True:
        try:
            page = call("GET", "/keys", prefix=prefix, consistency="linearizable")
            items, revision = page["items"], page["revision"]
            while "cursor" in page:
                page = call("GET", "/keys", prefix=prefix, cursor=page["cursor"])
                items += page["items"]
            values = {text(i, "key").removeprefix(prefix): text(i, "value") for i in items}
            if values != last:
                last = values
                yield dict(values)
            call("GET", "/watch", prefix=prefix, since=revision, wait=10)
        except KeyvalError as error:
            logging.warning("reading %s again: %s", prefix, error)
            time.sleep(1)


if __name__ == "__main__":
    for config in follow("shop/"):  # in a server, run this loop in a thread
        print(json.dumps(config), flush=True)
