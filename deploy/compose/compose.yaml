# Three nodes for development. They require no login, so their ports are published only on loopback.
#
#   export KEYVAL_IMAGE=keyval:VERSION
#   docker compose up -d
name: keyval

x-node: &node
  image: ${KEYVAL_IMAGE:?set it to the name that docker load printed}
  restart: unless-stopped
  # Shutdown transfers leadership and finishes requests, for at most 30 seconds.
  stop_grace_period: 45s

x-environment: &environment
  KEYVAL_HADDR: 0.0.0.0:11000
  KEYVAL_RADDR: 0.0.0.0:12000
  KEYVAL_JOIN: node1:11000,node2:11000,node3:11000
  KEYVAL_BOOTSTRAP_EXPECT: "3"

services:
  node1:
    <<: *node
    environment:
      <<: *environment
      KEYVAL_ID: node1
      KEYVAL_HADDR_ADV: node1:11000
      KEYVAL_RADDR_ADV: node1:12000
    ports: ["127.0.0.1:11000:11000"]
    volumes: ["node1:/var/lib/keyval"]
  node2:
    <<: *node
    environment:
      <<: *environment
      KEYVAL_ID: node2
      KEYVAL_HADDR_ADV: node2:11000
      KEYVAL_RADDR_ADV: node2:12000
    ports: ["127.0.0.1:11001:11000"]
    volumes: ["node2:/var/lib/keyval"]
  node3:
    <<: *node
    environment:
      <<: *environment
      KEYVAL_ID: node3
      KEYVAL_HADDR_ADV: node3:11000
      KEYVAL_RADDR_ADV: node3:12000
    ports: ["127.0.0.1:11002:11000"]
    volumes: ["node3:/var/lib/keyval"]

volumes:
  node1:
  node2:
  node3:
