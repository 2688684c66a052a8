"""The programs and commands that our pages print."""
import re

from .servers import ROOT
from .waiting import expect


def printed(page: str, language: str, heading: str = "") -> list[str]:
    """The blocks of code in a page, or in one of its sections."""
    text = (ROOT / page).read_text()
    if heading:
        text = text.partition(f"\n## {heading}\n")[2].partition("\n## ")[0]
    found = re.findall(rf"(?s)```{language}\n(.*?)```", text)
    expect(f"{page}#{heading} has a block of {language}", found)
    return found
