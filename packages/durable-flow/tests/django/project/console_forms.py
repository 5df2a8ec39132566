"""Sends a form of the console as a browser does."""

import html
import re
from urllib.parse import urlencode


def delete_book(browser, mount, site="same-origin"):
    """Presses Delete for book/1, and then the button of its confirmation if that follows."""

    def post(form):
        kind = "application/x-www-form-urlencoded"
        headers = {"sec-fetch-site": site}
        return browser.post(f"/{mount}/delete", urlencode(form), kind, headers=headers)

    answer = post({"workflow": "book/1"})
    if answer.status_code != 200:
        return answer
    hidden = re.findall(r'type="hidden" name="([^"]*)" value="([^"]*)"', answer.content.decode())
    return post({name: html.unescape(value) for name, value in hidden})
