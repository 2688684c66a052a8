"""Changes the package's times, so that only a hang reaches a limit that a test has not set itself."""
import inspect
import operator

import latchd

# A lease with this TTL cannot run out, and is renewed four times a second.
RENEWED = 900
LIMIT = 60


def change(owner, name, value):
    assert hasattr(owner, name), name
    setattr(owner, name, value)


def renew_at(rules, usual=latchd._rules.LeaseRules.renew_at.fget):
    return usual(rules) if rules.ttl != RENEWED or rules.race.tries else rules.confirmed + 0.25


def apply(change, change_item):
    change(latchd._rules.LeaseRules, "renew_at", property(renew_at))
    for module in (latchd._lease, latchd._nodes, latchd._retry):
        change(module, "ATTEMPT", LIMIT)
    change(latchd._core, "_RELEASE_TIME", LIMIT)
    change(latchd._core, "_CLOSE_TIME", LIMIT)
    change(latchd._runtime, "_LOG_TIME", LIMIT)
    for client in (latchd.Client, latchd.AsyncClient):
        change_item(inspect.unwrap(client.__init__).__kwdefaults__, "call_timeout", LIMIT)
        for method in (client.latch, client.lock, client.elect):
            change_item(inspect.unwrap(method).__kwdefaults__, "ttl", 600)


# A program of a test imports it under this name. The test itself uses the fixture `patience`.
if __name__ == "patient":
    apply(change, operator.setitem)
