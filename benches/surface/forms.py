"""Reads the fields that a browser would send for a form of a page."""

from html.parser import HTMLParser

from node import Failure


class Forms(HTMLParser):
    def __init__(self) -> None:
        super().__init__()
        self.by_action: dict[str, dict[str, str]] = {}
        self.fields: dict[str, str] = {}
        self.select = ""
        self.textarea = ""

    def handle_starttag(self, tag: str, attrs: list[tuple[str, str | None]]) -> None:
        attributes = {name: value or "" for name, value in attrs}
        name, kind = attributes.get("name", ""), attributes.get("type")
        if tag == "form":
            self.fields = {}
        if action := attributes.get("action") or attributes.get("formaction"):
            self.by_action[action.partition("?")[0]] = self.fields

        if tag == "input" and name and (kind not in ("checkbox", "radio") or "checked" in attributes):
            self.fields[name] = attributes.get("value", "")
        elif tag == "select":
            self.select = name
        elif tag == "option" and self.select and ("selected" in attributes or self.select not in self.fields):
            self.fields[self.select] = attributes.get("value", "")
        elif tag == "textarea":
            self.textarea = name
            self.fields[name] = ""

    def handle_data(self, data: str) -> None:
        if self.textarea:
            self.fields[self.textarea] = data.removeprefix("\n")

    def handle_endtag(self, tag: str) -> None:
        if tag == "textarea":
            self.textarea = ""


def filled_fields(page: str, action: str) -> dict[str, str]:
    forms = Forms()
    forms.feed(page)
    if action not in forms.by_action:
        raise Failure(f"the page has no form for {action}, only for {', '.join(forms.by_action)}")
    return forms.by_action[action]
