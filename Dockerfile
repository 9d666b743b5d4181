# `docker build .` builds the node's image from source, and `--target operator` the operator's.
#
# With `--build-arg WHEELS=prebuilt`, the Python packages come from `make wheels`. Only the Kerberos binding is
# compiled then, and nothing is downloaded if the base images have the Debian packages.
ARG BASE=python:3.14-slim-trixie
# A build without network access sets this to BASE with the packages of the stage `kerberos`.
ARG COMPILER_BASE=${BASE}

FROM ${BASE} AS base
COPY tools/apt-install /usr/local/sbin/
RUN apt-install ca-certificates tini
# The base image has no bytecode and the containers write none, so every process would compile its imports again.
RUN python -m compileall -q -j 0 -x site-packages "$(python -c 'import sysconfig; print(sysconfig.get_path("stdlib"))')"
# Kubernetes checks numeric IDs. No distribution assigns 10001 to a system account.
RUN groupadd --gid 10001 raftkeeper \
    && useradd --uid 10001 --gid 10001 --no-create-home --home-dir /nonexistent --shell /usr/sbin/nologin raftkeeper
ENV PYTHONUNBUFFERED=1 PYTHONDONTWRITEBYTECODE=1 PATH=/opt/raftkeeper/bin:$PATH
LABEL org.opencontainers.image.licenses=Apache-2.0

# One stage with conditions instead of two, because the legacy builder also builds unused stages.
FROM base AS wheels
ENV PIP_NO_CACHE_DIR=1 PIP_DISABLE_PIP_VERSION_CHECK=1 PIP_ROOT_USER_ACTION=ignore
ARG WHEELS=source
WORKDIR /src
# Debian's Rust is too old. The first use of cargo makes rustup install the pinned version.
COPY rust-toolchain.toml .
RUN [ "$WHEELS" = prebuilt ] || { apt-install gcc libc6-dev rustup && cargo --version; }
COPY . .
COPY docs/runbook node/python/raftkeeper/console/runbook
# maturin does not recognize that the node's build backend wraps it, and would warn that pip cannot use it.
ENV MATURIN_NO_MISSING_BUILD_BACKEND_WARNING=1
RUN [ "$WHEELS" = prebuilt ] || { \
      rm -rf dist/wheels && mkdir -p build/kerberos \
      && pip install --require-hashes -r requirements/build.txt \
      && pip download --require-hashes --only-binary=:all: -r requirements/runtime.txt -d dist/wheels/node \
      && pip download --require-hashes --only-binary=:all: -r requirements/operator.txt -d dist/wheels/operator \
      && python node/build_backend/console_assets.py \
      && (cd node && maturin build --release --locked --out ../dist/wheels/node) \
      && pip wheel --no-deps --no-build-isolation -w dist/wheels/operator ./operator; }

# gssapi has no Linux wheels. This stage copies only its own inputs, so that it stays cached when the sources change.
FROM ${COMPILER_BASE} AS kerberos
COPY tools/apt-install /usr/local/sbin/
RUN apt-install gcc libc6-dev libkrb5-dev
ENV PIP_NO_CACHE_DIR=1 PIP_DISABLE_PIP_VERSION_CHECK=1 PIP_ROOT_USER_ACTION=ignore
ARG WHEELS=source
WORKDIR /src
COPY requirements/kerberos.txt requirements/kerberos-build.txt ./
COPY --from=wheels /src/build/kerberos downloads
# The binding only forwards calls to the Kerberos library, so optimizing it would only slow the build down.
RUN if [ "$WHEELS" = prebuilt ]; then export PIP_NO_INDEX=1 PIP_FIND_LINKS=downloads; fi \
    && pip install --require-hashes --only-binary=:all: -r kerberos-build.txt \
    && CFLAGS='-O0 -g0 -DNDEBUG' LDFLAGS=-s \
      pip wheel --require-hashes --no-build-isolation --check-build-dependencies -r kerberos.txt -w wheels

# Install in separate stages, so that the final images contain neither the build tools nor the wheels.
FROM wheels AS node-packages
COPY --from=kerberos /src/wheels dist/wheels/node
RUN python -m venv --without-pip /opt/raftkeeper \
    && pip --python /opt/raftkeeper/bin/python install --no-index --find-links dist/wheels/node 'raftkeeper[kerberos]'

FROM wheels AS operator-packages
RUN python -m venv --without-pip /opt/raftkeeper \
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
RUN apt-install libgssapi-krb5-2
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
