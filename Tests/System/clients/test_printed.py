#!/usr/bin/env python3
"""The workers of endings.py contain the READMEs' programs word for word, apart from the replacements below."""
import re
import unittest
from pathlib import Path

ROOT = Path(__file__).resolve().parents[3]
JAVA, PYTHON = "Clients/java/README.md", "Clients/python/README.md"
LATCH = "self.latch, **self.options"
# The page, the worker, a pattern for the program, and what the table puts in.
PROGRAMS = [
    ("README.md", "program.py", r"with latchd.Client.*?(?=```)", {
        "latchd.Client()": "self.client", '"report", timeout=30': LATCH,
        'print("writing with token", grant.token)': "return self.block(grant)"}),
    (PYTHON, "program.py", r"with latchd.Client.. as client, client.elect.*?(?=```)", {
        "latchd.Client()": "self.client", '"scheduler", value="10.0.0.31:8080"': LATCH,
        "while not grant.lost.wait(1): schedule_jobs(fence=grant.token)": "self.election = election return self.block(grant)"}),
    (PYTHON, "program.py", r"async with latchd.AsyncClient.. as client,.*?(?=asyncio.run)", {
        "latchd.AsyncClient()": "self.client", '"mail", slots=3': LATCH,
        "send_mail(fence=grant.token) await asyncio.to_thread(write_report, fence=grant.token)": "self.block_async(grant)"}),
    (PYTHON, "program.py", r"async with latchd.AsyncClient.. as client:.*?(?=asyncio.run)", {
        "latchd.AsyncClient()": "self.client", '"scheduler", lead': "self.latch, self.block_async, **self.options"}),
    ("Docs/Languages.md", "program.go", r"defer client.Close.*?(?=```)", {
        '= client.WithLatch(ctx, "report"': ":= block(ctx, latch",
        "latchd.Wait(30*time.Second)": "latchd.TTL(ms(ttl)), latchd.Participant(j.name)",
        '_, err := fmt.Println("writing with token", grant.Token)': "err := work(ctx, grant, stop)"}),
    ("Docs/Languages.md", "Program.java", r"try .LatchClient.*?(?=```)", {
        "LatchClient.create()": "own", '"report"': "name, options",
        'System.out.println("writing with token " + grant.token())': "work(grant)"}),
    (JAVA, "Program.java", r"try .LatchClient.*?}", {
        "LatchClient.create()": "own", '"report"': "name, options", "Report::write": "grant -> work(grant)"}),
    (JAVA, "Program.java", r"try [^{]*new LeaderLatch.*?(?=```)", {
        "LatchClient.create()": "own", 'new LeaderLatch(client, "scheduler")': "election",
        "(true)": "(begun.getCount() > 0)", "scheduleOneJob(grant.token())": "work(grant)"}),
]


def words(file):
    """The text without its layout, and without the comments at the ends of lines."""
    return " ".join(re.sub(r" (#|//) .*", "", (ROOT / file).read_text()).split())


class Printed(unittest.TestCase):
    def check(self, text, worker, pattern, replacements):
        program = re.search(pattern, text)[0].strip()
        for printed, own in replacements.items():
            self.assertIn(printed, program)
            program = program.replace(printed, own)
        self.assertTrue(program in words(f"Tests/System/workers/{worker}"), f"{worker} does not have: {program}")

    def test_the_table_runs_the_printed_programs(self):
        for page, *rest in PROGRAMS:
            with self.subTest(page):
                self.check(words(page), *rest)

    def test_a_page_that_drops_its_shutdown_hook_fails(self):
        page, *rest = PROGRAMS[-1]
        with self.assertRaisesRegex(AssertionError, "does not have"):
            self.check(re.sub(r"Runtime.getRuntime.*?; ", "", words(page)), *rest)


if __name__ == "__main__":
    unittest.main()
