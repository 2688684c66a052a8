"""What an operator does in a day. Each change returns whether it was made; otherwise it was refused."""
import shutil

from harness import expect

from .day import PATIENCE, is_ready, nodes, rule

# A mistake in rendered files that stopped a pod, and was taken back.
HALTED = "halted"


def new_image(day):
    return day.deploy(image={"tag": f"build-{day.number}"})


def new_value(day):
    return day.deploy(config={"log": {"format": "text" if day.values["config"]["log"]["format"] == "json" else "json"}})


def restart(day):
    before = day.uids()
    day.type("kubectl rollout restart statefulset latchd")
    day.type("kubectl rollout status statefulset latchd")
    expect("the restart left a pod out", not before & day.uids())
    return True


def mistake(day, cause, seconds=PATIENCE, **changed):
    before, known = day.state(), set(day.kubelet.all)

    def is_shown():
        return any(cause in pod.log() + "".join(pod.events) for uid, pod in dict(day.kubelet.all).items()
                   if uid not in known and (day.uses_helm or pod.metadata["ownerReferences"][0]["kind"] != "Job"))

    if not day.send(day.values | changed, seconds):
        # For an image, Helm reports only that its time is over.
        if "image" in changed:
            day.until(f"a pod that says '{cause}'", is_shown)
        return day.was_refused(before, "latchd-check" if "image" in changed else cause)
    expect(f"Helm took {changed}", not day.uses_helm)
    # kubectl refuses nothing. The rollout must halt at its first pod, until the operator applies the old files.
    day.until(f"a pod that says '{cause}'", is_shown)
    expect("the mistake cost more than one pod", len(before[0] - day.uids()) <= 1)
    expect("the old files were refused", day.deploy())
    return HALTED


def wrong_value(day):
    cause, config = day.random.choice([
        ("loud", {"log": {"level": "loud"}}), ("hartbeat", {"raft": {"hartbeat": "50ms"}}),
        ("sesions", {"sesions": {}})])
    return mistake(day, cause, config=day.values["config"] | config)


def wrong_rule(day):
    return mistake(day, "rules has a mistake", rules=[*rules(day.granted), "team hodl default team*"])


def wrong_image(day):
    return mistake(day, "cannot be pulled", seconds=20, image={"tag": "missing"})


def rules(clients):
    return [rule(client) for client in ("holder", *sorted(clients))]


def take_away(day, clients):
    day.granted, day.dropped = day.granted - clients, day.dropped | clients


def add_rule(day):
    client = f"team-{day.number:03}"
    day.type(f"latchctl cert client {client}")
    if is_done := day.deploy(rules=rules(day.granted | {client})):
        day.granted.add(client)
    return is_done


def revert_rule(day):
    """Adds a rule, and returns to the list without it."""
    if is_done := add_rule(day) and day.deploy(rules=rules(sorted(day.granted)[:-1])):
        take_away(day, {max(day.granted)})
    return is_done


def drop_key(day):
    """The operator is in a hurry, and leaves the rule in the values."""
    if not day.granted and not add_rule(day):
        return False
    expect("the key never worked", day.try_key(min(day.granted)).returncode == 0)
    day.type(f"latchctl access drop {min(day.granted)}")
    take_away(day, {min(day.granted)})
    return True


def keep_dropped_line(day):
    """Adds a rule to a list that still has the line of a dropped key."""
    expect("the rule was refused", drop_key(day))
    listed = [*day.values["rules"], rule(f"guest-{day.number}")]
    if day.uses_helm:
        return mistake(day, "taken away", rules=listed)
    return day.deploy(rules=listed) and day.type(f"latchctl access can guest-{day.number} hold guest-{day.number}")


def rollback(day):
    def earlier():
        return [old for old in day.history if old[1]["replicas"] == day.values["replicas"] and old[1] != day.values]

    if not earlier() and not new_value(day):
        return False
    (revision, values), before = day.random.choice(earlier()), day.state()
    kept = {client for client in day.granted if rule(client) in values["rules"]}
    if day.uses_helm:
        command = f"helm rollback latchd {revision} --history-max 0 --wait --wait-for-jobs"
        if not day.type(command, True):
            day.was_refused(before)
            expect(f"a safe rollback was refused: {day.output()}", may_be_refused(day, rollback))
            # Helm takes no upgrade until a rollback has passed.
            day.await_pods()
            day.type(command)
        day.values = values
    # In rendered files, a line that returns is the operator's wish to give the right again.
    elif not day.deploy(**values | ({} if values["rules"] == day.values["rules"] else {"rules": rules(kept)})):
        return False
    take_away(day, day.granted - kept)
    return True


def resize(day):
    if day.values["replicas"] == 3:
        if not day.deploy(replicas=5):
            return False
        day.type("latchctl members size 5")
        day.until("five voters", lambda: day.roles() == ["voter"] * 5, pause=1)
        day.voters = 5
        return True
    if day.uses_helm:
        mistake(day, "members remove", replicas=3)
    day.voters = 3
    day.type("latchctl members size 3")
    # There is no way back after the first removal. So after a refusal the operator waits for the machine, and goes on.
    for step in (lambda: day.type("latchctl members remove 4", True),
                 lambda: day.type("latchctl members remove 5", True),
                 lambda: day.deploy(replicas=3)):
        if not step():
            expect(f"a healthy cluster refused: {day.output()}", day.victims)
            day.until("the machines",
                      lambda: not day.kubelet.off and all(is_ready(day.pods()[name]) for name in nodes(3)))
            day.type("latchctl members wait")
            expect("the step was refused again", step())
    day.type("kubectl delete pvc data-latchd-3 data-latchd-4")
    return True


def replace_volume(day, name, is_lost=False):
    def claim():
        return day.kubelet.known["persistentvolumeclaims"][day.namespace, f"data-{name}"]["metadata"]["uid"]

    old, gone = claim(), {day.pods()[name]["metadata"]["uid"]}
    day.type(f"kubectl delete pvc/data-{name} pod/{name} --wait=false")
    if is_lost:
        day.kubelet.off.discard(name)
    day.await_pods(gone)
    expect(f"{name} has its old volume", claim() != old)


def lose_volume(day):
    lost = []
    day.switch_off(day.random.sample(nodes(day.voters), day.voters), lost)
    replace_volume(day, (lost or day.victims)[0], is_lost=True)
    return True


def replace_two_volumes(day):
    for name in day.random.sample(nodes(day.voters), 2):
        replace_volume(day, name)
    return True


def evict(day):
    """Drains two machines at once. The budget may refuse the second."""
    budget = f"/apis/policy/v1/namespaces/{day.namespace}/poddisruptionbudgets/latchd"
    day.until("the budget",
              lambda: day.victims or day.plane.call("GET", budget)["status"]["disruptionsAllowed"], pause=1)
    pods, before = day.pods(), day.uids()
    gone = {pods[name]["metadata"]["uid"] for name in day.random.sample(nodes(day.voters), 2)
            if day.plane.evict(day.namespace, name)}
    if gone:
        day.await_pods(gone)
    expect("a pod went although its eviction was refused", before - day.uids() == gone)
    return bool(gone)


def new_certificates(day):
    """A thief has admin's key."""
    stolen = f"stolen/admin-{day.number}"
    shutil.copytree(day.folder / "admin", day.folder / stolen)
    day.type("latchctl cert rotate")
    # The thief trusts the new CA, so that only the nodes can refuse.
    for folder in (day.folder / "stolen").iterdir():
        shutil.copy(day.folder / "admin/ca.crt", day.folder / "trusted").rename(folder / "ca.crt")
    day.store_secrets()
    # Without a restart, the holder would show its old certificate for five more minutes.
    restart(day)
    expect("the old key ended before --finish", day.try_key(stolen).returncode == 0)
    day.until("the end of the rotation", lambda: day.type("latchctl cert rotate --finish", True), pause=3)
    day.store_secrets()
    day.until("the doctor's consent", lambda: day.type("latchctl doctor", True), pause=3)
    take_away(day, {stolen})
    return True


def may_be_refused(day, change):
    if change in (new_image, new_value, rollback, resize):
        return len(day.victims) == day.voters // 2
    return change in MISTAKES or (change is evict and day.victims)


MISTAKES = (wrong_value, wrong_rule, wrong_image, keep_dropped_line)
DECK = (*MISTAKES, new_image, new_value, restart, add_rule, revert_rule, drop_key, rollback, rollback, resize, resize,
        lose_volume, replace_two_volumes, evict, new_certificates)
