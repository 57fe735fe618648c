from ipaddress import IPv4Network

from h9s.network import forwarding

PODS = IPv4Network("10.244.0.0/16")
ENGINE = """\
-P INPUT ACCEPT
-P FORWARD DROP
-P OUTPUT ACCEPT
-N DOCKER
-N DOCKER-USER
-A FORWARD -j DOCKER-USER
-A DOCKER-USER -j RETURN
"""


OURS = [f"{flag} 10.244.0.0/16 -m comment --comment h9s-1 -j ACCEPT" for flag in ("-s", "-d")]


def rules(chain: str) -> str:
    return "".join(f"-A {chain} {rule}\n" for rule in OURS)


def corrections(listing: str) -> list[str]:
    return [" ".join(rule) for rule in forwarding.corrections(listing, networks=(PODS,), comment="h9s-1")]


def test_with_docker_both_directions_are_allowed_right_after_the_administrators_chain() -> None:
    assert corrections(ENGINE + "-A FORWARD -j REJECT\n") == [f"-I FORWARD 2 {rule}" for rule in OURS]


def test_what_is_there_is_not_added_again() -> None:
    assert corrections(ENGINE + rules("FORWARD")) == []
    assert corrections(f"{ENGINE}-A FORWARD {OURS[0]}\n") == [f"-I FORWARD 2 {OURS[1]}"]


def test_rules_that_would_override_the_administrators_go_once_the_new_ones_are_there() -> None:
    assert corrections(ENGINE + rules("DOCKER-USER")) == [
        *(f"-I FORWARD 2 {rule}" for rule in OURS),
        *(f"-D DOCKER-USER {rule}" for rule in OURS),
    ]
    assert corrections(rules("FORWARD") + ENGINE) == [
        *(f"-I FORWARD 4 {rule}" for rule in OURS),
        *(f"-D FORWARD {rule}" for rule in OURS),
    ]


def test_where_forwarding_is_forbidden_otherwise_the_rules_come_first() -> None:
    assert corrections("-P FORWARD DROP\n") == [f"-I FORWARD 1 {rule}" for rule in OURS]


def test_where_forwarding_is_allowed_nothing_is_needed() -> None:
    assert corrections("-P FORWARD ACCEPT\n") == []


def test_only_rules_with_the_comment_are_removed() -> None:
    others = '-A DOCKER-USER -s 10.9.0.0/16 -m comment --comment "h9s-2" -j ACCEPT\n'
    gone = forwarding.present(ENGINE + rules("FORWARD") + others, comment="h9s-1")
    assert [" ".join(rule) for rule in gone] == [f"-D FORWARD {rule}" for rule in OURS]


def test_a_line_that_cannot_be_parsed_is_ignored() -> None:
    odd = ENGINE + "-A INPUT -m string --string it's -j DROP\n"
    assert corrections(odd) == corrections(ENGINE)
    assert len(forwarding.present(odd + rules("FORWARD"), comment="h9s-1")) == 2
