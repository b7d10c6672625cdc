"""What the harness knows of a program."""

from __future__ import annotations

import abc
import shutil
from pathlib import Path
from typing import ClassVar

import installation
from processes import Failure, run
from servers import POSTGRES_BIN, Database

PROJECTS = Path(__file__).resolve().parent.parent / "projects"


class Program(abc.ABC):
    """One run of a program, in an empty database and in a folder that has a copy of
    `projects/NAME`. Each step raises `Failure` if it goes wrong.
    """

    name: ClassVar[str]
    pins: ClassVar[tuple[str, ...]]
    # Options of CREATE DATABASE that the program's manual asks for.
    database_options: ClassVar[str] = ""
    # It is compared with PostgreSQL 18, which has that extension.
    needs_pgvector: ClassVar[bool] = False

    def __init__(self, installed: Path, folder: Path, database: Database) -> None:
        self.installed, self.folder, self.database = installed, folder, database
        self.variables = database.variables()
        if (PROJECTS / self.name).is_dir():
            shutil.copytree(PROJECTS / self.name, folder, dirs_exist_ok=True)

    @classmethod
    @abc.abstractmethod
    def install(cls) -> Path:
        """Returns the folder of the installation."""

    @abc.abstractmethod
    def executable(self, name: str) -> Path:
        """Where the installation has this command."""

    def prepare(self) -> None:  # noqa: B027 (most programs have nothing to prepare)
        """Does what the migrations need and what should not count as their time."""

    @abc.abstractmethod
    def migrate(self) -> None:
        """Creates the program's schema. This step is timed."""

    @abc.abstractmethod
    def work(self) -> None:
        """Does a real task and checks its result."""

    def run(self, name: str, *arguments: str | Path) -> str:
        return run(
            [self.executable(name), *arguments], folder=self.folder, variables=self.variables
        )


class PythonProgram(Program):
    @classmethod
    def install(cls) -> Path:
        return installation.python_packages(cls.name, cls.pins)

    def executable(self, name: str) -> Path:
        return self.installed / "bin" / name


class NodeProgram(Program):
    def __init__(self, installed: Path, folder: Path, database: Database) -> None:
        super().__init__(installed, folder, database)
        (folder / "node_modules").symlink_to(installed / "node_modules")

    @classmethod
    def install(cls) -> Path:
        return installation.node_packages(cls.name, cls.pins)

    def executable(self, name: str) -> Path:
        return Path(name) if name == "node" else self.installed / "node_modules" / ".bin" / name


class DebianProgram(Program):
    """A program whose package `tests/install` has unpacked."""

    @classmethod
    def install(cls) -> Path:
        folder = installation.CACHE / cls.name
        if not folder.is_dir():
            raise Failure(f"{cls.name} is not in {folder}: run `tests/install full`")
        return folder

    def executable(self, name: str) -> Path:
        return POSTGRES_BIN / name if name == "psql" else self.installed / "usr" / "bin" / name

    def run_script(self, script: str | Path) -> str:
        return self.run("psql", "-XAtqw", "-v", "ON_ERROR_STOP=1", "-f", script)


def expect(what: str, found: object, wanted: object) -> None:
    if found != wanted:
        raise Failure(f"{what}: expected {wanted!r}, found {found!r}")


def expect_text(what: str, text: str, *parts: str) -> None:
    if missing := [part for part in parts if part not in text]:
        raise Failure(f"{what} lacks {missing}:\n{text}")
