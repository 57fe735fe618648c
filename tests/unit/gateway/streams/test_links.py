"""Links in the answers of a pod behind the proxy."""

import pytest

from h9s.gateway.streams.proxy.links import LinkRewriter

LINKS = LinkRewriter("/proxy", {"pod:80"})


@pytest.mark.parametrize(
    ("url", "rewritten"),
    [
        ("/", "/proxy/"),
        ("/a%2Fb/?c=/d#e", "/proxy/a%2Fb/?c=/d#e"),
        ("http://pod:80/a", "/proxy/a"),
        ("//pod:80?a", "/proxy/?a"),
        *((url, url) for url in ("", "a/b", "#a", "/proxy/a", "//other/a", "http://pod:81/", "mailto:a")),
    ],
)
def test_only_absolute_links_to_the_pod_get_the_prefix(url, rewritten):
    assert LINKS.url(url) == rewritten


@pytest.mark.parametrize(
    "page",
    [
        b"<a href=\"@/a\">/a</a><IMG alt='>' SRC = '@/b'><form hidden action=@/c>",
        b'\xef\xbb\xbf<p title="href=/a">\xe4 href="/a"\r\n<a href="@/\xc3\xa0">',
        b'<!-- <a href="/a"> --><script src="@/a">x = "<a href=/b>"</SCRIPT><a href="@/c">',
    ],
)
def test_nothing_but_the_links_of_a_page_changes(page):
    assert LINKS.html(page.replace(b"@", b"")) == page.replace(b"@", b"/proxy")


@pytest.mark.timeout(30)
@pytest.mark.parametrize("piece", [b"<a ", b'<a b="', b"<!--", b"<script>", b" ", b"b", b"'"])
def test_a_page_that_closes_nothing_takes_no_quadratic_time(piece):
    page = b"<a b" + piece * 200_000
    assert LINKS.html(page) == page
