"""The table of greens. A row tries to make a user's conclusion false while latchd still says that all is well."""
import enum


class Way(enum.Enum):
    NAME = "the name is wrong"
    PART = "the caller sees only a part"
    SILENT = "a node or a client is silent"
    CUT = "the history is cut"
    LAST = "the last step failed"
    LOOP = "the failure repeats quickly"
    OTHER = "somebody else acts"


def row(places, conclusion, way):
    """The test must show the green where it is true, and its absence where it is not. `--collect-only -v` prints the rows.

    `places` has commas between subcommands ("latchctl cert rotate"), routes, alerts and others.
    """
    def describe(test):
        test.places, test.__doc__ = places.split(", "), f"{places} | {conclusion} | {way.value}"
        return test
    return describe
