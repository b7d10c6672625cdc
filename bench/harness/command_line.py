"""Measures Partita beside PostgreSQL 15, or beside another build of Partita.

examples:
  bench/run                                      the part `core`
  bench/run application tpch --scale 0.1         two parts, with a tenth of the data
  bench/run core/tpc-b --against old/partita     one measure, on two builds
  bench/run core/tpc-c --flame-graph tpc-c.svg   where the server's time goes

The exit code is 1 if a transaction failed or answers differed.
docs/develop/benchmarks.md has the methods.
"""

import argparse
import math
import os
import tempfile
from collections.abc import Sequence
from pathlib import Path

from harness import flame_graph, machine, report, selection
from harness.installation import ROOT
from harness.part import Bench, Kind, Part
from harness.processes import Failure, require, temporary_folder, unwind_on_signals
from harness.servers import set_client_environment

Selection = list[tuple[Part, list[str]]]


def main(parts: Sequence[Part]) -> int:
    """Returns the exit code. The first part is the default."""
    parser = _parser()
    options = parser.parse_intermixed_args()
    try:
        selected = _select(parts, options.names or ["all" if options.list else parts[0].name])
        if options.list:
            _list(selected)
            return 0
        _check(options, selected)
    except Failure as failure:
        parser.error(str(failure))
    set_client_environment()
    unwind_on_signals()
    try:
        with temporary_folder() as folder:
            tempfile.tempdir = str(folder)
            failures = [name for part, names in selected for name in _run(part, names, options)]
    except KeyboardInterrupt:
        report.note("interrupted")
        return 130
    if failures:
        report.note(f"failed: {'; '.join(failures)}")
    return 1 if failures else 0


def _parser() -> argparse.ArgumentParser:
    def path(text: str) -> Path:
        return Path(text).absolute()

    def count(text: str) -> int:
        return int(positive(str(int(text))))

    def positive(text: str) -> float:
        if not 0 < float(text) < math.inf:
            raise argparse.ArgumentTypeError("must be above 0")
        return float(text)

    target = Path(os.environ.get("CARGO_TARGET_DIR") or ROOT / "target").absolute()
    parser = argparse.ArgumentParser(
        prog="bench/run", description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter
    )
    add = parser.add_argument
    add("names", nargs="*", metavar="PART[/MEASURE]", help="or `all`; a piece of MEASURE suffices")
    add("--list", action="store_true", help="list the parts and their measures")
    add(
        "--partita",
        type=path,
        default=target / "release/partita",
        metavar="BINARY",
        help="default: target/release/partita",
    )
    add("--against", type=path, metavar="BINARY", help="a build that takes PostgreSQL's place")
    add("--rounds", type=count, metavar="N", help="repetitions; --list has each part's default")
    add("--seconds", type=positive, metavar="S", help="of one run on one server")
    add("--scale", type=positive, default=1.0, metavar="F", help="multiplies the size of the data")
    add("--markdown", action="store_true", help="print the tables as Markdown")
    add("--flame-graph", type=path, metavar="FILE.svg", help="profile one measure instead")
    add("--picture", type=path, metavar="FILE.svg", help="draw the curves of the part `scaling`")
    return parser


def _select(parts: Sequence[Part], arguments: Sequence[str]) -> Selection:
    by_name = {part.name: part for part in parts}
    chosen: dict[str, set[str]] = {}
    for argument in arguments:
        name, _, word = argument.partition("/")
        if argument != "all" and name not in by_name:
            raise Failure(f"there is no part {name}; the parts are {', '.join(by_name)}")
        for part in parts if argument == "all" else [by_name[name]]:
            found = selection.matching(part.measures, word)
            if not found:
                raise Failure(f"{name} has no measure {word}; see bench/run --list {name}")
            chosen.setdefault(part.name, set()).update(found)
    return [
        (by_name[name], [measure for measure in by_name[name].measures if measure in found])
        for name, found in chosen.items()
    ]


def _list(selected: Selection) -> None:
    for part, names in selected:
        print(f"{part.name}: {part.summary}")
        print(f"  {part.kind.value}; --rounds {part.rounds} --seconds {part.seconds:g}")
        for name in names:
            print(f"    {part.name}/{selection.slug(name)}")


def _check(options: argparse.Namespace, selected: Selection) -> None:
    require(options.partita, "run `cargo build --release`, or name a binary with --partita")
    if options.against:
        require(options.against, "--against takes a binary of Partita")
    if options.picture and not options.picture.parent.is_dir():
        raise Failure(f"there is no folder {options.picture.parent}")
    if options.flame_graph:
        (part, names), *others = selected
        if others or len(names) > 1 or part.kind is Kind.ALONE or options.against:
            raise Failure("--flame-graph takes one measure of a part that compares, and one binary")
        if not options.flame_graph.parent.is_dir():
            raise Failure(f"there is no folder {options.flame_graph.parent}")
        flame_graph.require_programs()


def _run(part: Part, names: list[str], options: argparse.Namespace) -> list[str]:
    """Returns what failed. A part with no side for PostgreSQL runs once for each binary."""
    runs_twice = options.against and part.kind is not Kind.VERSUS
    failures = []
    for binary in [options.partita, options.against] if runs_twice else [options.partita]:
        bench = Bench(
            binary=binary,
            against=None if runs_twice else options.against,
            selected=names,
            rounds=options.rounds or part.rounds,
            seconds=options.seconds or part.seconds,
            scale=options.scale,
            markdown=options.markdown,
            flame_graph=options.flame_graph,
            picture=options.picture,
        )
        bench.warn_of_compiler()
        if (cores := machine.busy_cores()) > machine.BUSY_CORES:
            report.note(f"warning: other work uses {cores:.1f} cores, so figures are unreliable")
        command = _command(part, names, bench) + (f" --partita {binary}" if runs_twice else "")
        print(f"`{command}`\n" if options.markdown else f"== {command}\n", flush=True)
        try:
            part.run(bench)
        except Failure as failure:
            bench.fail(part.name, failure)
        failures += bench.failures
    return failures


def _command(part: Part, names: list[str], bench: Bench) -> str:
    """The command that repeats this part."""
    is_whole = len(names) == len(part.measures)
    words = [part.name] if is_whole else [f"{part.name}/{selection.slug(name)}" for name in names]
    for option, value, default in [
        ("--scale", bench.scale, 1),
        ("--rounds", bench.rounds, part.rounds),
        ("--seconds", bench.seconds, part.seconds),
    ]:
        words += [f"{option} {value:g}"] if value != default else []
    return " ".join(["bench/run", *words])
