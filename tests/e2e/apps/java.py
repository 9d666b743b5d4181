"""Builds images for Java test programs. This requires `mvn` and `javac`."""

from pathlib import Path

from e2e.apps.pods import USER
from e2e.framework import archive, debian
from e2e.framework.cache import built_once, progress
from e2e.framework.shell import require, run
from harness.cluster.zookeeper import JAVA_RELEASE, java

PACKAGES = (f"openjdk-{JAVA_RELEASE}-jre-headless", "tini")
DEBIAN_RELEASE = "trixie"
"""The oldest Debian release that has these packages."""
FETCH_TIMEOUT_S = 600
COMPILE_TIMEOUT_S = 120

# JVM options that favor fast startup over peak performance, because the tests' Java programs are short-lived.
QUICK = ["-XX:+UseSerialGC", "-XX:TieredStopAtLevel=1"]


def java_root() -> Path:
    """Return a tar archive of Debian with the JVM that the programs are compiled for."""
    return debian.root("java", PACKAGES, DEBIAN_RELEASE)


def java_image(name: str, tag: str, source: Path) -> Path:
    """Return an image archive with the compiled `source` in /NAME/classes and its dependencies in /NAME/jars.

    The dependencies come from the pom.xml next to `source`.
    """
    root, pom = java_root(), source.with_name("pom.xml")
    inputs = pom.read_bytes() + source.read_bytes() + f"{root.name} {USER}".encode()

    def write(target: Path) -> None:
        directory = _jars(name, pom)
        classes = target.with_suffix(".classes")
        javac = [java("javac"), f"--release={JAVA_RELEASE}", "-cp", f"{directory}/*"]
        run(*javac, "-d", classes, source, timeout_s=COMPILE_TIMEOUT_S)
        files = {f"/{name}/jars/{path.name}": path for path in directory.glob("*.jar")}
        files |= {f"/{name}/classes/{path.name}": path for path in classes.glob("*.class")}
        layer = archive.layer_of(target, files)
        archive.write_layers(target, tag, [root, layer], ["tini", "--"], user=str(USER))
        run("rm", "-rf", classes)

    return built_once("images", f"{name}.tar", inputs, write)


def _jars(name: str, pom: Path) -> Path:
    def fetch(target: Path) -> None:
        progress(f"downloading the jars for {name}")
        require(["mvn"], ["maven"])
        args = ["mvn", "-q", "-B", "-f", pom, "dependency:copy-dependencies"]
        args += [f"-DoutputDirectory={target}", "-DincludeScope=runtime"]
        run(*args, timeout_s=FETCH_TIMEOUT_S)

    return built_once("peers", f"{name}-jars", pom.read_bytes(), fetch)
