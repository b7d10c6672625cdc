"""Where programs are, and the installation of those that only some parts need."""

import os
import re
import sys
from pathlib import Path

from harness import report
from harness.processes import require, run

ROOT = Path(__file__).resolve().parents[2]
WORKLOADS = ROOT / "bench" / "workloads"
POSTGRES_BIN = Path(os.environ.get("POSTGRES_BIN", "/usr/lib/postgresql/15/bin")).absolute()
CACHE = Path(os.environ.get("PARTITA_CACHE") or Path.home() / ".cache/partita").absolute() / "bench"
INFERNO = "inferno@0.12.8"


def named_scripts(workload: str) -> dict[str, str]:
    """The scripts of a file in which each stands below a comment with its name."""
    text = (WORKLOADS / workload).read_text()
    return dict(re.findall(r"^-- (.*)\n((?:[^-\n].*\n)+)", text, re.MULTILINE))


def postgres_program(name: str) -> Path:
    require(POSTGRES_BIN / name, "install PostgreSQL 15, or set POSTGRES_BIN")
    return POSTGRES_BIN / name


def newer_postgres(name: str) -> Path:
    """A program of PostgreSQL 18 with pgvector."""
    cache = Path("/var/cache/partita") if os.geteuid() == 0 else CACHE.parent
    require(cache / "postgresql-18/bin" / name, "run `tests/install full`")
    return cache / "postgresql-18/bin" / name


def python_programs(*requirements: str) -> Path:
    """The `bin` folder of a virtual environment with these packages."""
    environment = CACHE / "venv"
    if not (environment / "bin/pip").exists():
        run(sys.executable, "-m", "venv", environment)
    for requirement in requirements:
        installed = environment / f"installed-{requirement}"
        if not installed.exists():
            report.note(f"installing {requirement} into {environment}")
            run(environment / "bin/pip", "install", "--quiet", requirement)
            installed.touch()
    return environment / "bin"


def inferno_programs() -> Path:
    """The folder of the programs that fold stacks and draw flame graphs."""
    root = CACHE / "inferno"
    if not (root / "bin/inferno-flamegraph").exists():
        require("cargo", "it installs inferno, which draws flame graphs")
        report.note(f"installing {INFERNO} into {root}")
        # Optimising them takes minutes and saves seconds.
        options = "--locked --debug --no-default-features --features cli".split()
        programs = "--bin inferno-collapse-perf --bin inferno-flamegraph".split()
        run("cargo", "install", INFERNO, *options, *programs, "--root", root)
    return root / "bin"
