"""Prints the results of the scenes, as Markdown."""
CHECKS = {"holders": "Holders that lost their latch", "waiters": "Waiters that did not get theirs",
          "releases": "Releases that did not arrive", "requests": "New requests that failed"}


def bad(verdicts):
    return [one for one in verdicts if not one["is_good"]]


def has_failed(result, is_judged):
    return bool(result.get("failure") or (is_judged and bad(result["verdicts"])))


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


def print_scene(title, result, is_judged):
    verdicts = result["verdicts"]
    parts = [f"{check} {share(verdicts, check=check)}" for check in distinct(verdicts, "check")]
    parts += [result.get("remark"), result.get("failure"), verdicts and f"longest stall {result['stall']:.1f} s",
              f"{result['seconds']:.0f} s"]
    mark = "✘" if has_failed(result, is_judged) else "✔" if is_judged else "➜"
    lines = [f"{mark} {title}: {'; '.join(filter(None, parts))}"]
    # One story of each sort.
    for one in {(one["check"], one["way"], one["kind"]): one for one in bad(verdicts)}.values():
        name = one["story"][0].split()[1]
        lines.append(f"    {name}: " + "; ".join(line.replace(f" {name}", "", 1)[:160] for line in one["story"][-6:]))
    print("\n".join(lines), flush=True)


def print_figures(ours, theirs):
    """The slow scenes of latchd and of etcd, side by side."""
    left, right = ({what: text for one in results.values() for what, text in one.get("figures", {}).items()}
                   for results in (ours, theirs))
    if left:
        table("A cluster that is slow.", ["", "latchd", "etcd"], [[what, left.get(what, ""), right.get(what, "")] for what in left | right])


def print_tables(results, ttl):
    everything = [one | {"scene": title} for title, result in results.items() for one in result["verdicts"]]
    for check, title in CHECKS.items():
        verdicts = [one for one in everything if one["check"] == check]
        if not verdicts:
            continue
        ways, slowest = distinct(verdicts, "way"), max((one["seconds"] for one in verdicts if one["is_good"]), default=0)
        title += f", with a TTL of {ttl} s: {share(verdicts)}." + (f" The slowest success took {slowest:.1f} s." if slowest > 0 else "")
        if repetitions := sum(one["repetitions"] for one in verdicts):
            title += f" Calls that were repeated behind nginx: {repetitions}."
        keys = ("scene", "kind") if check == "holders" else ("kind",)
        rows = [[value, *(share(verdicts, way=way, **{key: value}) for way in ways), share(verdicts, **{key: value})]
                for key in keys for value in distinct(verdicts, key)]
        if check == "holders" or bad(verdicts):
            table(title, ["", *ways, "all"], [*rows, ["all", *(share(verdicts, way=way) for way in ways), share(verdicts)]])
        else:
            print(f"\n{title}")
    if phases := [phase for result in results.values() for phase in result.get("phases", ())]:
        table("What the nodes got from the crowd.",
              ["", "renewals due", "renewals", "new streams", "new connections", "losses so far"], phases)
