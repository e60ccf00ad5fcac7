# Calls keyval's HTTP API at any node, with retries. The other programs here import this file.
# docs/languages.md describes the environment variables that it reads.

import base64, http.client, json, os, ssl, time, urllib.parse, uuid

ENDPOINTS = os.environ.get("KEYVAL_ENDPOINTS", "localhost:11000").split(",")
TOKEN = os.environ.get("KEYVAL_TOKEN", "").strip().split(".")[-1]
TLS = ssl.create_default_context(cafile=os.environ.get("KEYVAL_CA"))
node, cluster = 0, None  # of the last response


class KeyvalError(Exception):
    """The code is keyval's, "not_text", or "unavailable": then a write may have been applied."""

    def __init__(self, code, detail):
        super().__init__(detail)
        self.code = code


def call(method, path, body=None, wait=0, **query):
    """Return the response of any node. wait is the length of a long poll, in seconds."""
    global node, cluster
    headers = {"Authorization": f"Bearer {TOKEN}"} if TOKEN else {}
    if cluster:
        headers["Keyval-Cluster"] = cluster
    if path == "/txn":
        headers["Idempotency-Key"] = str(uuid.uuid4())
    if wait:
        query["wait"] = f"{wait}s"
    path += "?" + urllib.parse.urlencode(query)
    data = body and json.dumps(body, ensure_ascii=False).encode()
    i, failures, deadline = node, {}, time.monotonic() + 30
    while time.monotonic() < deadline:
        scheme, _, address = ENDPOINTS[i].strip(" /").rpartition("://")
        if scheme == "https" or TOKEN:
            connection = http.client.HTTPSConnection(address, timeout=wait + 3, context=TLS)
        else:
            connection = http.client.HTTPConnection(address, timeout=wait + 3)
        try:
            connection.request(method, path, data, headers)
            response = connection.getresponse()
            result = json.load(response)
            if response.status == 200:
                node, cluster = i, response.getheader("Keyval-Cluster")
                return result
            if response.status not in (307, 421, 429, 503) and "outcome" not in result:
                raise KeyvalError(result["code"], result["detail"])
            failures[address] = result["detail"]
        except (OSError, http.client.HTTPException, json.JSONDecodeError) as error:
            failures[address] = str(error)
        finally:
            connection.close()
        i = (i + 1) % len(ENDPOINTS)
        time.sleep(0.2)
    cluster = None  # it may have been replaced
    raise KeyvalError("unavailable", f"no node served the call in time: {failures}")


def text(item, field):
    """Return an item's key or value, which must be UTF-8."""
    data = item.get(field, "")
    try:
        return base64.b64decode(data).decode() if "encoding" in item else data
    except UnicodeError:
        key = base64.b64decode(item["key"])
        raise KeyvalError("not_text", f"the {field} of {key} is not UTF-8") from None
