"""The CPU time of a server's processes."""

import subprocess
import sys
import unittest

from harness import machine

# Two children use 0.1 s each. One has exited when the line is printed, and the other has not.
PARENT = """
import os, time
def work():
    while time.process_time() < 0.1: pass
if not os.fork():
    work(); os._exit(0)
os.wait()
if not os.fork():
    work(); print(flush=True); os.read(0, 1); os._exit(0)
os.wait()
"""


class CpuTime(unittest.TestCase):
    def test_running_and_exited_children_count(self) -> None:
        pipe = subprocess.PIPE
        with subprocess.Popen([sys.executable, "-Sc", PARENT], stdin=pipe, stdout=pipe) as parent:
            assert parent.stdout
            parent.stdout.readline()
            # The time of an exited child is rounded down to ticks, in user and in system time.
            self.assertGreater(machine.tree_cpu_seconds(parent.pid), 0.18)

    def test_a_name_may_contain_anything(self) -> None:
        status = machine.Status.parse("12 (a) (b c) S 7 0 0 0 -1 0 0 0 0 0 1 2 30 40 20")
        self.assertEqual(status, machine.Status(12, "a) (b c", parent=7, reaped_ticks=70))
