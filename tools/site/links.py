"""An mdBook preprocessor that adapts the links of docs/ to the site.

A link that leaves docs/ leads to that file below SOURCE_URL. A link to a README leads to its index page.
"""

import json
import os
import posixpath
import re
import sys
from typing import Any

CODE_OR_LINK = re.compile(r"```.*?```|`[^`]*`|\]\((?!\w+:|#)([^)\s]+)\)", re.S)


def site_link(page: str, link: str) -> str:
    target = posixpath.normpath(posixpath.join("docs", posixpath.dirname(page), link))
    if target.startswith("docs/"):
        return link.replace("README.md", "index.md")
    return f"{os.environ['SOURCE_URL']}/{target}"


def rewrite_page(page: str, text: str) -> str:
    return CODE_OR_LINK.sub(lambda match: f"]({site_link(page, match[1])})" if match[1] else match[0], text)


def rewrite_chapters(items: list[Any]) -> None:
    for chapter in (item["Chapter"] for item in items if "Chapter" in item):
        chapter["content"] = rewrite_page(chapter["path"], chapter["content"])
        rewrite_chapters(chapter["sub_items"])


# mdBook first calls with `supports RENDERER`, and takes success for a yes.
if __name__ == "__main__" and sys.argv[1:2] != ["supports"]:
    _, book = json.load(sys.stdin)
    rewrite_chapters(book["items"])
    json.dump(book, sys.stdout)
