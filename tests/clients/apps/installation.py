"""Installs pinned packages into the cache: a folder for each program or suite, made again when its
pins change.
"""

from __future__ import annotations

import os
import shutil
import sys
import tarfile
from collections.abc import Callable, Sequence
from pathlib import Path

from processes import Failure, run

CACHE = (
    Path(os.environ.get("PARTITA_CACHE") or Path.home() / ".cache" / "partita").resolve() / "apps"
)
INSTALL_SECONDS_MAX = 1200
PIP_OPTIONS = ("--quiet", "--disable-pip-version-check", "--no-cache-dir")


def python_packages(name: str, pins: Sequence[str]) -> Path:
    """Returns a virtual environment that has these packages."""

    def install(folder: Path) -> None:
        run([sys.executable, "-m", "venv", folder])
        run(
            [folder / "bin" / "pip", "install", *PIP_OPTIONS, *pins],
            seconds_max=INSTALL_SECONDS_MAX,
        )

    return cached(name, pins, install)


def node_packages(name: str, pins: Sequence[str]) -> Path:
    """Returns a folder whose `node_modules` has these packages."""

    if not (shutil.which("node") and shutil.which("npm")):
        raise Failure(f"{name} needs Node.js and npm")

    def install(folder: Path) -> None:
        run(
            [
                "npm",
                "install",
                "--no-fund",
                "--no-audit",
                "--no-update-notifier",
                "--prefix",
                folder,
                *pins,
            ],
            seconds_max=INSTALL_SECONDS_MAX,
        )

    return cached(name, pins, install)


def source_package(name: str, pin: str, environment: Path) -> Path:
    """Returns the root of the unpacked source package, which the pip of the given virtual
    environment downloads.
    """

    def install(folder: Path) -> None:
        project = pin.partition("==")[0]
        download = [
            environment / "bin" / "pip",
            "download",
            *PIP_OPTIONS,
            "--no-deps",
            "--no-binary",
            project,
            "--dest",
            folder,
            pin,
        ]
        run(download, seconds_max=INSTALL_SECONDS_MAX)
        (archive,) = folder.glob("*.tar.gz")
        with tarfile.open(archive) as package:
            # Python has had the filter since 3.11.4.
            package.extraction_filter = getattr(tarfile, "data_filter", None)
            package.extractall(folder)
        archive.unlink()

    (root,) = (path for path in cached(name, [pin], install).iterdir() if path.is_dir())
    return root


def cached(name: str, pins: Sequence[str], install: Callable[[Path], None]) -> Path:
    """The record of the pins is written last, so an interrupted installation starts again."""
    folder = CACHE / name
    record, wanted = folder / "pins.txt", "".join(f"{pin}\n" for pin in pins)
    if not record.exists() or record.read_text() != wanted:
        print(f"installing {' '.join(pins)}", flush=True)
        shutil.rmtree(folder, ignore_errors=True)
        folder.mkdir(parents=True)
        install(folder)
        record.write_text(wanted)
    return folder
