"""The stages of continuous integration, and the programs that they need.

This is the only definition of CI. The GitHub workflows and `make release-check` select stages with `.ci/run`.
"""

import os
import re
import shlex
import shutil
import subprocess
import sys
from dataclasses import dataclass
from datetime import date
from pathlib import Path

ROOT = Path(__file__).resolve().parent.parent
CACHE = Path(os.environ.get("XDG_CACHE_HOME") or Path.home() / ".cache") / "raftkeeper" / "ci"
"""The programs that CI installs for itself. Each has a directory here, and those for PATH a link in `bin`."""

OLDEST, *_, NEWEST = re.findall(r'Python :: (3\.\d+)"', (ROOT / "node/pyproject.toml").read_text())
# The build string excludes the free-threaded builds, which cannot load the engine's stable ABI.
PYTHONS = {f"python{one}": f"python={one}.*=*_cp{one.replace('.', '')}" for one in (OLDEST, NEWEST)}

# The oldest release of each toolchain, and the option that prints its version. Distributions have older ones.
TOOLCHAINS = {
    "cc": ("16", "-dumpversion"),
    "javac": ("25", "--version"),
    "mvn": ("3.10", "--version"),
}
MAVEN_URL = "https://repo.maven.apache.org/maven2/org/apache/maven/apache-maven/3.10.3/apache-maven-3.10.3-bin.tar.gz"
MAVEN_SHA256 = "b1700e1b386c37af31b844749c33b478b7074646af6bd7f399eede47538176a1"

# The packages that provide a program or a file, if they have another name. The default source is Debian.
CONDA = PYTHONS | {"helm": "kubernetes-helm"}
CONDA |= {
    "cc": f"gcc_impl_linux-{'aarch64' if os.uname().machine == 'aarch64' else '64'}={TOOLCHAINS['cc'][0]}",
    "javac": f"openjdk={TOOLCHAINS['javac'][0]}",
}
CONDA |= {"prometheus": "prometheus"}  # Debian's build cannot discover targets in Kubernetes
CONDA |= {
    name: name
    for name in (
        "actionlint",
        "cargo-deny",
        "cargo-llvm-cov",
        "docker-compose",
        "rclone",
        "shellcheck",
        "syft",
    )
}
DEBIAN = {
    "/usr/include/fuse3": "libfuse3-dev",
    "/usr/include/krb5.h": "libkrb5-dev",
    "/usr/include/openssl": "libssl-dev",
    "/usr/lib/cni/ptp": "containernetworking-plugins",
    "/usr/include/stdio.h": "libc6-dev",
    "dockerd": "docker.io",
    "dpkg-source": "dpkg-dev",
    "ip": "iproute2",
    "krb5kdc": "krb5-kdc krb5-admin-server krb5-user",
    "mkfs.ext4": "e2fsprogs",
    "mkfs.xfs": "xfsprogs",
    "nft": "nftables",
    "qemu-aarch64-static": "qemu-user-static binfmt-support",
    "ss": "iproute2",
    "systemctl": "systemd",
}


@dataclass(frozen=True, slots=True)
class Stage:
    name: str
    summary: str
    commands: tuple[str, ...]
    needs: str = ""
    """The programs to install first, separated by spaces."""
    after: str | None = None
    """The stage whose artifacts this one tests."""
    is_gate: bool = False
    """Whether a failure ends the run."""
    requires_every_test: bool = False
    """Whether the stage fails if it skips a test, or runs none."""
    timeout_s: float = 4 * 3600
    """A limit for each command, which only detects hangs."""


# There are two environments: the sources on the newest Python, and the built wheel on the oldest, as in the images.
SOURCES = f"make PYTHON=python{NEWEST}"
WHEEL = f"make PYTHON=python{OLDEST} VENV=.venv-wheel PROFILE=wheel"
# These two run without make, which would hide the exit status with which they report an unsuitable machine.
FAULTS = ".venv-wheel/bin/python -P -m harness.faults"
CAN_RUN_KUBERNETES = ".venv-wheel/bin/python -P -m e2e check"

BASIC = f"make cc /usr/include/stdio.h {' '.join(PYTHONS)}"
FOR_TESTS = f"{BASIC} chromium curl helm jq promtool rclone ss"
FOR_FAULTS = f"{BASIC} ip iptables mkfs.ext4 mkfs.xfs /usr/include/fuse3"
FOR_IMAGES = f"{BASIC} debootstrap dockerd ip iptables"
FOR_KUBERNETES = (
    f"{FOR_IMAGES} conntrack containerd ethtool helm openssl runc socat /usr/lib/cni/ptp"
)
INSTALL_WHEEL = tuple(f"tests/wheel/run {python}" for python in PYTHONS)
UNIT_TESTS = "node/tests/unit node/tests/scenarios operator/tests"
CLICKHOUSE = shlex.quote(str(CACHE / "clickhouse-lts"))
CLICKHOUSE_TESTS = "node/tests/compat/clickhouse/test_clickhouse.py"
SEEDS = 10_000
FIRST_SEED = date.today().toordinal() % 10_000 * SEEDS

# Each part starts a cluster of its own, and should take at most 40 minutes on two CPUs. Every file belongs to one.
E2E_PARTS = {
    "e2e-dns": (
        "bootstrap, scaling, replacement and moved addresses",
        "addresses apply failures first_apply scale",
    ),
    "e2e-setup": (
        "the examples, validation, platforms, backups and tools",
        "alerts backup causes console examples platform pod_settings quick_start validation",
    ),
    "e2e-applications": ("the applications' logins", "applications"),
    "e2e-clients": ("ClickHouse, HBase and Curator", "clickhouse clients hbase"),
    "e2e-upgrades": (
        "rollouts, upgrades and hardened clusters",
        "hardened operator_killed operator_upgrade previous_release rollout secured",
    ),
    "e2e-data": (
        "imports and recoveries",
        "import lost_files recovery restored_volumes",
    ),
    "e2e-nodes": (
        "drains, placement, and scarce or local nodes",
        "disruptions local_volumes placement scarce_nodes",
    ),
    "e2e-outages": ("outages, observers and sites", "observers outages rebalance sites"),
}


def _end_to_end(name: str, subject: str, modules: str) -> Stage:
    files = " ".join(f"test_{module}.py" for module in modules.split())
    # A cached "no such name" delays each new member by up to 30 s. Only one part is about that.
    cache = "" if name == "e2e-dns" else "RAFTKEEPER_E2E_NEGATIVE_CACHE=0 "
    return Stage(
        name,
        f"End-to-end tests of {subject}",
        (f"{WHEEL} engine", CAN_RUN_KUBERNETES, f"{cache}{WHEEL} e2e T='{files}'"),
        f"{FOR_KUBERNETES} curl javac jq mvn prometheus",
    )


EVERY_CHANGE = (
    Stage(
        "static",
        "Linters, type checks, the workflows and the documentation",
        ("actionlint", f"{SOURCES} docs verify"),
        f"{BASIC} actionlint shellcheck",
        is_gate=True,
    ),
    Stage("test", f"The quick tests, on Python {NEWEST}", (f"{SOURCES} test",), FOR_TESTS),
    Stage(
        "test-rest",
        f"The other tests of `make test-all`, on Python {NEWEST}",
        (f"{SOURCES} test-all PART=rest",),
        FOR_TESTS,
    ),
    Stage(
        "wheel",
        f"The wheel's installation and quick unit tests, on Python {OLDEST}",
        (
            f"{WHEEL} test T='{UNIT_TESTS}' PART=quick",
            *(f"{command} dist/wheels/node" for command in INSTALL_WHEEL),
        ),
        FOR_TESTS,
    ),
    Stage(
        "slow",
        f"The slow tests, with the wheel on Python {OLDEST}",
        (f"{WHEEL} test MARK=slow",),
        f"{FOR_TESTS} {FOR_FAULTS}",
    ),
    Stage(
        "faults",
        "3 minutes of fault injection, and a sample of the diagnoses",
        (f"{WHEEL} engine", f"{FAULTS} ensemble --minutes 3", f"{FAULTS} diagnosis --sample"),
        f"{FOR_FAULTS} promtool",
    ),
    Stage(
        "e2e",
        "The main end-to-end tests on Kubernetes",
        (f"{WHEEL} engine", CAN_RUN_KUBERNETES, f"{WHEEL} e2e"),
        FOR_KUBERNETES,
    ),
)
LONG = (
    Stage(
        "sim",
        f"{SEEDS:,} simulator seeds, which change every day",
        (f"{WHEEL} sim SEEDS={SEEDS} ARGS=--first={FIRST_SEED}",),
        BASIC,
    ),
    Stage(
        "explore",
        "The larger exhaustive searches of the Raft core",
        (f"{WHEEL} explore ARGS=--large",),
        BASIC,
    ),
    Stage(
        "operator-model",
        "The operator's model: outages, node pools, pairs and fixed seeds",
        (f"{WHEEL} operator-model",),
        BASIC,
    ),
    Stage(
        "faults-full",
        "20 minutes of faults, every diagnosis, power failures and small volumes",
        (
            f"{WHEEL} engine",
            *(
                f"{FAULTS} {one}"
                for one in ("ensemble --minutes 20", "diagnosis", "power", "volume")
            ),
        ),
        f"{FOR_FAULTS} promtool",
    ),
    Stage("soak", "30 minutes of load, to find leaks", (f"{WHEEL} faults NAME=soak",), BASIC),
    Stage("fuzz", "2 minutes of fuzzing for each parser", (f"{WHEEL} fuzz MINUTES=2",), BASIC),
    Stage(
        "compat",
        "Real clients and applications",
        (f"{WHEEL} compat",),
        f"{BASIC} javac mvn krb5kdc /usr/include/krb5.h curl ip iptables nft systemctl"
        " clickhouse-server rsync dpkg-source /usr/include/openssl",
    ),
    Stage(
        "upgrade",
        "A rolling upgrade from the previous release, the way back, and its backups",
        (f"{WHEEL} upgrade",),
        BASIC,
    ),
    *(_end_to_end(name, *part) for name, part in E2E_PARTS.items()),
)
ARTIFACTS = (
    Stage(
        "images",
        "The tests of the images, and a build from source",
        (
            f"{WHEEL} test T=tests/images",
            "sh -c 'docker info >/dev/null || exit 3'",
            "make images",
        ),
        f"{FOR_IMAGES} docker-compose",
    ),
    Stage(
        "release",
        "The release artifacts, and the installation of their wheel",
        (f"{SOURCES} release", *(f"{command} dist" for command in INSTALL_WHEEL)),
        f"{BASIC} buildah helm qemu-aarch64-static skopeo syft",
    ),
    Stage(
        "release-images",
        "The tests of the images that `release` built",
        (f"{SOURCES} test T=tests/images ARCHIVES=dist",),
        f"{FOR_IMAGES} docker-compose skopeo",
        after="release",
    ),
)
OTHERS = (
    Stage(
        "operator-model-new",
        "1,000 seeds of the operator's model, which change every day",
        (f"{WHEEL} operator-model NAME=seeds ARGS='--first={FIRST_SEED} --allow-stalls'",),
        BASIC,
    ),
    Stage(
        "clickhouse",
        "Two replicas on ClickHouse's current LTS release",
        (
            f"tools/unpack-clickhouse {CLICKHOUSE}",
            f"RAFTKEEPER_CURRENT_CLICKHOUSE={CLICKHOUSE}/clickhouse-server {SOURCES} test T={CLICKHOUSE_TESTS}",
        ),
        f"{BASIC} curl gpg javac mvn",
        requires_every_test=True,
    ),
    Stage(
        "coverage",
        "Coverage reports",
        (f"{SOURCES} coverage",),
        f"{FOR_TESTS} cargo-llvm-cov",
    ),
    Stage("audit", "Vulnerabilities and licenses", (f"{SOURCES} audit",), f"{BASIC} cargo-deny"),
)
STAGES = {stage.name: stage for stage in (*EVERY_CHANGE, *LONG, *ARTIFACTS, *OTHERS)}
SAMPLES = ("faults", "e2e")
"""The stages that run a part of what longer ones do."""
RELEASE = tuple(one for one in (*EVERY_CHANGE, *LONG, *ARTIFACTS) if one.name not in SAMPLES)


def install(programs: list[str]) -> None:
    """Install the programs that are missing. A machine that has them all needs no network access."""
    missing = [name for name in dict.fromkeys(programs) if not _is_installed(name)]
    (CACHE / "bin").mkdir(parents=True, exist_ok=True)
    if debian := [DEBIAN.get(name, name) for name in missing if name not in {*CONDA, "mvn"}]:
        # RUNLEVEL=1 keeps the packages from starting their daemons. The tests start their own.
        apt = f"{'sudo' if os.geteuid() else 'env'} DEBIAN_FRONTEND=noninteractive RUNLEVEL=1 apt-get -qq"
        _run(f"{apt} update")
        _run(f"{apt} install --no-install-recommends {' '.join(set(debian) - {'promtool'})}")
    for name in missing:
        if name in CONDA:
            if not shutil.which("micromamba"):
                sys.exit(
                    f"cannot install {name}: micromamba not found (https://mamba.readthedocs.io)"
                )
            options = f"--prefix {shlex.quote(str(CACHE / name))} --override-channels --channel conda-forge"
            _run(f"micromamba create --quiet --yes {options} {shlex.quote(CONDA[name])}")
            _link(name)
        elif name == "mvn":
            _run(f"curl --fail --silent --show-error --output mvn.tar.gz {MAVEN_URL}")
            _run(f"echo '{MAVEN_SHA256}  mvn.tar.gz' | sha256sum --check --quiet")
            _run("mkdir -p mvn && tar -xf mvn.tar.gz -C mvn --strip-components=1 && rm mvn.tar.gz")
            _link(name)
        elif name == "promtool":
            # It is only unpacked, because Debian 12 packages it with a server. Later releases split the two.
            _run("apt-get -qq download promtool 2>/dev/null || apt-get -qq download prometheus")
            _run("dpkg-deb -x prom*.deb promtool && rm prom*.deb")
            _run("ln -sf ../promtool/usr/bin/promtool bin")


def _link(name: str) -> None:
    """Put a program that was installed into the cache in PATH."""
    if name == "cc":
        # conda-forge's GCC has its own C library, and would not find the distribution's headers and libraries.
        compiler = shlex.quote(str(next((CACHE / "cc/bin").glob("*-linux-gnu-gcc"))))
        for wrapper in (CACHE / "bin/cc", CACHE / "bin/gcc"):
            wrapper.write_text(f'#!/bin/sh\nexec {compiler} --sysroot=/ "$@"\n')
            wrapper.chmod(0o755)
    else:
        for program in ("java", "javac") if name == "javac" else (name,):
            _run(f"ln -sf ../{name}/bin/{program} bin")


def _is_installed(name: str) -> bool:
    # An interpreter in PATH may be a broken shim or an old patch release, so CI uses only its own.
    if name in PYTHONS or name.startswith("/"):
        return (CACHE / "bin" / name).exists()
    return shutil.which(name) is not None and (name not in TOOLCHAINS or _is_recent(name))


def _is_recent(name: str) -> bool:
    oldest, option = TOOLCHAINS[name]
    output = subprocess.run([name, option], capture_output=True, text=True, check=False).stdout
    found = re.search(r"\d+(\.\d+)*", output)
    return found is not None and [*map(int, found[0].split("."))] >= [*map(int, oldest.split("."))]


def _run(command: str) -> None:
    print(command, flush=True)
    if subprocess.run(command, shell=True, cwd=CACHE, check=False).returncode:
        sys.exit("failed to install a prerequisite; see the error above")


if __name__ == "__main__":
    install(sys.argv[1:])
