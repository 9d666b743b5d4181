# `docker build .` builds the node's image from source, and `--target operator` the operator's.
#
# With `--build-arg WHEELS=prebuilt`, the wheels come from dist/wheels (`make wheels`). Nothing is
# compiled then, and nothing is downloaded if the base image has the Debian packages.
#
# The images use Debian's Python, because the Kerberos binding (gssapi) has no Linux wheels.
ARG BASE=debian:bookworm-slim

FROM ${BASE} AS base
COPY tools/apt-install /usr/local/sbin/
RUN apt-install ca-certificates python3 tini
# Kubernetes checks numeric IDs. No distribution assigns 10001 to a system account.
RUN groupadd --gid 10001 raftkeeper \
    && useradd --uid 10001 --gid 10001 --no-create-home --home-dir /nonexistent --shell /usr/sbin/nologin raftkeeper
ENV PYTHONUNBUFFERED=1 PYTHONDONTWRITEBYTECODE=1 PATH=/opt/raftkeeper/bin:$PATH
LABEL org.opencontainers.image.licenses=Apache-2.0

# One stage with conditions instead of two, because the legacy builder also builds unused stages.
FROM base AS wheels
RUN apt-install python3-venv && python3 -m venv /opt/build
ENV PATH=/opt/build/bin:$PATH PIP_NO_CACHE_DIR=1 PIP_DISABLE_PIP_VERSION_CHECK=1
ARG WHEELS=source
# cargo-web is a current Rust. The base image must include Debian's security repository, which updates it.
RUN [ "$WHEELS" = prebuilt ] || apt-install cargo-web gcc libc6-dev
WORKDIR /src
COPY . .
COPY docs/runbook node/python/raftkeeper/console/runbook
# maturin does not recognize that the node's build backend wraps it, and would warn that pip cannot use it.
ENV MATURIN_NO_MISSING_BUILD_BACKEND_WARNING=1
RUN [ "$WHEELS" = prebuilt ] || { \
      rm -rf dist/wheels \
      && pip install --require-hashes -r requirements/build.txt \
      && pip download --require-hashes --only-binary=:all: -r requirements/runtime.txt -d dist/wheels/node \
      && pip download --require-hashes --only-binary=:all: -r requirements/operator.txt -d dist/wheels/operator \
      && python node/build_backend/console_assets.py \
      && (cd node && maturin build --release --locked --out ../dist/wheels/node) \
      && pip wheel --no-deps --no-build-isolation -w dist/wheels/operator ./operator; }

# Install in separate stages, so that the final images contain neither pip nor the wheels.
FROM wheels AS node-packages
RUN /usr/bin/python3 -m venv --without-pip --system-site-packages /opt/raftkeeper \
    && pip --python /opt/raftkeeper/bin/python install --ignore-installed --no-index --find-links dist/wheels/node raftkeeper

FROM wheels AS operator-packages
RUN /usr/bin/python3 -m venv --without-pip /opt/raftkeeper \
    && pip --python /opt/raftkeeper/bin/python install --no-index --find-links dist/wheels/operator raftkeeper-operator

FROM base AS operator
COPY --from=operator-packages /opt/raftkeeper /opt/raftkeeper
USER 10001:10001
WORKDIR /tmp
EXPOSE 8080
ENTRYPOINT ["tini", "--", "python", "-m", "raftkeeper_operator"]

# The layers that all server images share. It sets no user, volume or node setting, which a later
# stage could not undo.
FROM base AS node-base
RUN apt-install python3-gssapi
COPY --from=node-packages /opt/raftkeeper /opt/raftkeeper
# Kerberos writes a replay cache, and /dev/shm is writable even with a read-only root.
ENV KRB5RCACHEDIR=/dev/shm

# What both replacements for ZooKeeper's images share (docs/migrating/container-images.md). The
# packages are the tools that existing health checks and start scripts use.
FROM node-base AS variant-base
RUN apt-install curl netcat-openbsd openssl procps wget \
    && groupadd --gid 1000 zookeeper \
    && useradd --uid 1000 --gid 1000 --no-create-home --home-dir /nonexistent zookeeper
COPY images/common /opt/zookeeper
EXPOSE 2181 2888 8080

FROM variant-base AS zookeeper
COPY images/official/docker-entrypoint.sh /
# Group 0 is for arbitrary UIDs, which belong to it.
RUN install --directory --owner=1000 --group=0 --mode=0775 /conf /data /datalog /logs \
    && ln -s /opt/zookeeper /apache-zookeeper-3.9.4-bin
ENV RAFTKEEPER_IMAGE_VARIANT=official RAFTKEEPER_ADMIN_TOKEN_FILE=/data/raftkeeper/admin-token \
    ZOO_CONF_DIR=/conf ZOO_DATA_DIR=/data ZOO_DATA_LOG_DIR=/datalog ZOO_LOG_DIR=/logs \
    ZOOCFGDIR=/conf PATH=$PATH:/opt/zookeeper/bin
VOLUME ["/data", "/datalog", "/logs"]
WORKDIR /opt/zookeeper
ENTRYPOINT ["tini", "-s", "--", "/docker-entrypoint.sh"]
CMD ["zkServer.sh", "start-foreground"]

FROM variant-base AS bitnami-zookeeper
COPY images/bitnami /opt/bitnami/scripts/zookeeper
RUN install --directory --mode=0775 /bitnami/zookeeper /bitnami/zookeeper/data \
      /opt/bitnami/zookeeper/conf /opt/bitnami/zookeeper/logs \
    && ln -s /opt/zookeeper/bin /opt/bitnami/zookeeper/bin \
    && ln -s /opt/bitnami/scripts/zookeeper/entrypoint.sh /opt/bitnami/scripts/zookeeper/run.sh /
ENV RAFTKEEPER_IMAGE_VARIANT=bitnami RAFTKEEPER_ADMIN_TOKEN_FILE=/bitnami/zookeeper/data/raftkeeper/admin-token \
    ZOO_LOG_DIR=/opt/bitnami/zookeeper/logs ZOOCFGDIR=/opt/bitnami/zookeeper/conf \
    PATH=$PATH:/opt/bitnami/zookeeper/bin
USER 1001
ENTRYPOINT ["tini", "-s", "--", "/opt/bitnami/scripts/zookeeper/entrypoint.sh"]
CMD ["/opt/bitnami/scripts/zookeeper/run.sh"]

# Keep this stage last: it is the default target.
FROM node-base AS node
# Any UID may create the data, and the node makes its files private to that UID.
RUN install --directory --owner=10001 --group=10001 --mode=1777 /var/lib/raftkeeper
VOLUME /var/lib/raftkeeper
USER 10001:10001
WORKDIR /var/lib/raftkeeper
# The admin and peer ports stay closed until they are configured with a token or a secret.
ENV RAFTKEEPER__STORAGE__DATA_DIR=/var/lib/raftkeeper \
    RAFTKEEPER__CLIENT__LISTEN=:: \
    RAFTKEEPER__HTTP__LISTEN=:: \
    RAFTKEEPER__ADMIN__LISTEN=:: \
    RAFTKEEPER__PEER__LISTEN=::
EXPOSE 2181 2888 8080 8081
ENTRYPOINT ["tini", "--", "raftkeeper"]
CMD ["server"]
