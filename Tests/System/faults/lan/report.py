"""Prints the results of the scenes, as Markdown. A figure such as 0/12 is failed/all."""
from collections import Counter

CHECKS = {"holders": "Holders that lost their latch", "waiters": "Waiters that did not get theirs",
          "releases": "Releases that did not arrive", "requests": "New requests that failed"}


def bad(verdicts):
    return [one for one in verdicts if not one["is_good"]]


def share(verdicts, **wanted):
    chosen = [one for one in verdicts if wanted.items() <= one.items()]
    return f"{len(bad(chosen))}/{len(chosen)}"


def distinct(verdicts, key):
    return list(dict.fromkeys(one[key] for one in verdicts))


def table(title, head, rows):
    widths = [max(len(str(cell)) for cell in column) for column in zip(head, *rows)]
    print(f"\n{title}\n")
    for row in [head, ["-" * width for width in widths], *rows]:
        print("|", " | ".join(str(cell).ljust(width) for cell, width in zip(row, widths)), "|")


def print_figures(results):
    """The slow scenes of latchd and of etcd, side by side, and the phases of the crowd."""
    left, right = ({what: text for one in results if one["system"] == system for what, text in one["figures"].items()}
                   for system in ("latchd", "etcd"))
    if left:
        table("A cluster that is slow.", ["", "latchd", "etcd"], [[what, left.get(what, ""), right.get(what, "")] for what in left | right])
    if phases := [phase for result in results for phase in result["phases"]]:
        table("What the nodes got from the crowd.",
              ["", "renewals due", "renewals", "new streams", "new connections", "losses so far"], phases)


def print_tables(results, ttl):
    everything = [one | {"scene": result["row"]} for result in results if result["row"] and result["ttl"] == ttl
                  for one in result["verdicts"]]
    for check, title in CHECKS.items():
        verdicts = [one for one in everything if one["check"] == check]
        if not verdicts:
            continue
        ways, slowest = distinct(verdicts, "way"), max((one["seconds"] for one in verdicts if one["is_good"]), default=0)
        title += f", with a TTL of {ttl} s: {share(verdicts)}." + (f" The slowest success took {slowest:.1f} s." if slowest > 0 else "")
        if repeated := Counter(f"{one['kind']} behind {one['way']}" for one in verdicts for _ in range(one["repetitions"])):
            title += f" Repeated calls: {', '.join(f'{count} of {who}' for who, count in repeated.items())}."
        keys = ("scene", "kind") if check == "holders" else ("kind",)
        rows = [[value, *(share(verdicts, way=way, **{key: value}) for way in ways), share(verdicts, **{key: value})]
                for key in keys for value in distinct(verdicts, key)]
        if check == "holders" or bad(verdicts):
            table(title, ["", *ways, "all"], [*rows, ["all", *(share(verdicts, way=way) for way in ways), share(verdicts)]])
        else:
            print(f"\n{title}")
