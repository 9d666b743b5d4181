# A three-member ensemble on one machine. Start it with: docker compose up --wait
#
# Clients in this project connect to keeper-1:2181,keeper-2:2181,keeper-3:2181, and clients on the
# host to 127.0.0.1:2181,127.0.0.1:2182,127.0.0.1:2183. See docs/getting-started/install.md#with-docker.
name: raftkeeper

x-container: &container
  image: ${RAFTKEEPER_IMAGE:-localhost/raftkeeper:compose}
  pull_policy: never
  read_only: true
  cap_drop: [ALL]

x-member: &member
  <<: *container
  restart: unless-stopped
  stop_grace_period: 1m
  depends_on:
    init:
      condition: service_completed_successfully
  environment: &environment
    RAFTKEEPER__ENSEMBLE__MEMBERS: 1=keeper-1:2888,2=keeper-2:2888,3=keeper-3:2888
    RAFTKEEPER__PEER__SECRET_FILE: /etc/raftkeeper/secret
    RAFTKEEPER__ADMIN__TOKEN_FILE: /etc/raftkeeper/token
    # For commands such as: docker compose exec keeper-1 raftkeeper member list
    RAFTKEEPER_ADMIN_ENDPOINTS: keeper-1:8081,keeper-2:8081,keeper-3:8081
    RAFTKEEPER_ADMIN_TOKEN_FILE: /etc/raftkeeper/token
  healthcheck:
    test: [CMD, python, -c, "import urllib.request as http; http.urlopen('http://127.0.0.1:8080/health/ready')"]
    interval: 5s
    timeout: 10s
    start_period: 2m

services:
  # Generates the peer secret and the admin token at the first start.
  secrets:
    <<: *container
    build: ../..
    entrypoint: [sh, -ec]
    command: ["for name in secret token; do test -e $$name || raftkeeper secret create $$name; done"]
    volumes: ["secrets:/var/lib/raftkeeper"]

  # Lets keeper-1 create the ensemble at the first start. If the data volumes are lost later, the members wait instead
  # of serving an empty tree.
  init:
    <<: *container
    depends_on:
      secrets:
        condition: service_completed_successfully
    environment:
      <<: *environment
      RAFTKEEPER__ENSEMBLE__MEMBER: "1"
    entrypoint: [sh, -ec]
    command: ["test -e /etc/raftkeeper/initialized || test -e identity || raftkeeper data init; touch /etc/raftkeeper/initialized"]
    volumes: ["data-1:/var/lib/raftkeeper", "secrets:/etc/raftkeeper"]

  keeper-1:
    <<: *member
    command: [server, --ensemble-member=1]
    ports: ["127.0.0.1:2181:2181"]
    volumes: ["data-1:/var/lib/raftkeeper", "secrets:/etc/raftkeeper:ro"]

  keeper-2:
    <<: *member
    command: [server, --ensemble-member=2]
    ports: ["127.0.0.1:2182:2181"]
    volumes: ["data-2:/var/lib/raftkeeper", "secrets:/etc/raftkeeper:ro"]

  keeper-3:
    <<: *member
    command: [server, --ensemble-member=3]
    ports: ["127.0.0.1:2183:2181"]
    volumes: ["data-3:/var/lib/raftkeeper", "secrets:/etc/raftkeeper:ro"]

volumes:
  secrets:
  data-1:
  data-2:
  data-3:
