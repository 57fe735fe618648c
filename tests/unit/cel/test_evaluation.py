"""What expressions evaluate to. Each line of a table is one expression."""

import contextlib
import itertools
import time

import pytest

from cluster.slowness import scaled
from h9s import cel
from h9s.cel import patterns
from h9s.cel.library import FUNCTIONS, dispatcher
from h9s.cel.library.authorizer import Authorizer, Question

SELF = {
    "min": 1,
    "ratio": 1.5,
    "name": "Web-1",
    "nothing": None,
    "namespace": "shop",
    "x-y.z/w": 7,
    "labels": {"app": "web", "tier": "front"},
    "ports": [{"name": "http", "port": 80}, {"name": "https", "port": 443, "tls": {"mode": "Strict"}}],
}

TRUE = {
    "literals": r"""
        0x1F == 31 && 7u == uint(7) && 1e3 == 1000.0 && .5 == 0.5 && -9223372036854775808 < 0
        'a\n\x41\101\u00e4\U0001F600' == "a\nAAä😀" && r'\d' == '\\d' && '''a'b''' == "a'b"
        b'\xff'.size() == 1 && b'ä'.size() == 2 && size('ä😀') == 2
        [1, 2,] == [1, 2] && {'a': 1,}.a == 1 // a comment
    """,
    "operators": """
        1 + 2 * 3 - 4 / 2 == 5 && 10 - 2 - 3 == 5 && -7 / 2 == -3 && -7 % 2 == -1 && 7 % -2 == 1
        1.0 / 0.0 > 1e308 && -1.0 / 0.0 < 0.0 && 0.0 / 0.0 != 0.0 / 0.0 && 5u / 2u == 2u
        self.min < self.ratio && self.min == 1.0 && 1u <= self.min && self.min != true && self.min != '1'
        'a' + 'b' == 'ab' && [1] + [2] == [1, 2] && b'a' + b'b' == b'ab' && 'a' < 'b' && false < true
        (false ? 1 : true ? 2 : 3) == 2 && !!true && -self.min == -1 && (true || false && false)
        1.0 in [self.min] && !(true in [self.min]) && 'app' in self.labels && !('x' in ['y'])
        {'a': [1]} == {'a': [1.0]} && {'a': 1} != {'a': 1, 'b': 2} && {'a': 1} != {'b': 1} && [1] != [1, 1]
        self.ports[1].port == 443 && self.labels['app'] == 'web' && self.nothing == null && self != null
        self.missing || true
        !(self.missing && false)
    """,
    "fields": """
        has(self.min) && has(self.nothing) && !has(self.missing) && !has(self.ports[0].tls)
        self.__namespace__ == 'shop' && self.namespace == 'shop' && has(self.__namespace__)
        self.x__dash__y__dot__z__slash__w == 7 && self.`x-y.z/w` == 7
    """,
    "conversions": """
        int('-12') == -12 && int(-1.9) == -1 && double('1e2') == 100.0 && double(2) == 2.0 && bool('T')
        string(1.5) == '1.5' && string(100.0) == '100' && string(1e21) == '1e+21' && string(true) == 'true'
        string(b'a') == 'a' && bytes('a') == b'a' && string(7u) == '7' && uint('7') == 7u && dyn(1) == 1.0
        type(self.min) == int && type(self.name) == string && type(self) == map && type(int) == type
        type(duration('1s')) == google.protobuf.Duration && type(null) == null_type && type(1u) != int
    """,
    "macros": """
        self.ports.all(p, p.port > 0) && !self.ports.all(p, p.port > 80) && [].all(x, false)
        self.labels.exists(key, key == 'app') && !self.ports.exists(p, p.port == 1)
        self.ports.exists(p, p.tls.mode == 'Strict') && !self.ports.all(p, p.tls.mode == 'Lax')
        self.ports.all(a, self.ports.exists_one(b, a.name == b.name)) && ![1, 1].exists_one(x, x == 1)
        self.ports.map(p, p.port) == [80, 443] && [1, 2].map(x, x > 1, x * 2) == [4]
        [1, 2, 3].filter(x, x % 2 == 1) == [1, 3] && [[1], [2]].map(x, x.map(x, x + 1)) == [[2], [3]]
        [1].all(self, self == 1) && self.min == 1 && ['a'].all(string, string == 'a')
        self.labels.all(k, v, self.labels[k] == v) && [5, 6].existsOne(i, v, i == 1 && v == 6)
        [5, 6].transformList(i, v, i + v) == [5, 7] && [5, 6].transformList(i, v, i > 0, v) == [6]
        {'a': 1}.transformMap(k, v, v + 1) == {'a': 2} && ['a'].transformMapEntry(i, v, {v: i}) == {'a': 0}
        self.ports.sortBy(p, -p.port)[0].name == 'https'
    """,
    "optionals": """
        self.?missing.orValue(3) == 3 && self.?min.value() == 1 && !self.?missing.deep.er.hasValue()
        self.ports[?1].tls.mode == optional.of('Strict') && self.ports[?2] == optional.none()
        self.labels[?'x'].or(self.labels[?'app']).value() == 'web' && self.?min.orValue(self.missing) == 1
        self.?min.optMap(n, n + 1).value() == 2 && !self.?missing.optMap(n, n + 1).hasValue()
        self.?labels.optFlatMap(l, l.?app).value() == 'web' && has(self.?labels.app) && !has(self.?no.app)
        [?self.?missing, ?self.?min] == [1] && {?'a': self.?missing, ?'b': self.?min} == {'b': 1}
        !optional.ofNonZeroValue('').hasValue() && optional.ofNonZeroValue([0]).hasValue()
        [1, 2].first().value() == 1 && [1, 2].last().value() == 2 && ![].first().hasValue()
        [self.?min, self.?no].unwrapOpt() == [1] && optional.unwrap([optional.none()]) == []
        self.?nothing.?deep.orValue(1) == 1
    """,
    "strings": r"""
        self.name.startsWith('We') && self.name.endsWith('1') && self.name.contains('b-')
        'ÄbC'.lowerAscii() == 'Äbc' && 'äbC'.upperAscii() == 'äBC' && ' \ta\n'.trim() == 'a'
        'abc'.charAt(1) == 'b' && 'abc'.charAt(3) == '' && 'abc'.reverse() == 'cba'
        'abab'.indexOf('b') == 1 && 'abab'.indexOf('b', 2) == 3 && 'abab'.indexOf('c') == -1
        'abab'.lastIndexOf('ab') == 2 && 'abab'.lastIndexOf('ab', 1) == 0 && 'ab'.lastIndexOf('ba') == -1
        'abc'.substring(1) == 'bc' && 'abc'.substring(1, 2) == 'b' && 'aaa'.replace('a', 'b', 2) == 'bba'
        'a,b,c'.split(',') == ['a', 'b', 'c'] && 'a,b,c'.split(',', 2) == ['a', 'b,c']
        'ab'.split('') == ['a', 'b'] && 'abc'.split('', 2) == ['a', 'bc'] && 'a'.split(',', 0) == []
        ['a', 'b'].join() == 'ab' && ['a', 'b'].join(', ') == 'a, b' && strings.quote('a"\n') == r'"a\"\n"'
        '%s has %d, %.1f%% %x %b'.format(['a', 2, 1.25, 255, 5]) == 'a has 2, 1.2% ff 101'
        '%s %s %s'.format([['a', 1], {'k': true}, null]) == '["a", 1] {"k":true} null'
        self.name.matches('b-[0-9]') && !matches(self.name, '^b') && 'ä'.matches(r'^\pL$')
        'äb'.matches(r'^[\p{L}\p{Z}\p{N}_.:/=+\-@]{1,128}$')
        !'a\n'.matches('^a$')
        'a12b3'.find('[0-9]+') == '12' && 'a'.find('b') == '' && 'a12b3'.findAll('([0-9])+') == ['12', '3']
        'a1b2'.findAll('[0-9]', 1) == ['1'] && 'a1'.findAll('[0-9]*') == ['', '1']
        jsonpatch.escapeKey('a/b~c') == 'a~1b~0c'
    """,
    "lists": """
        [1, 2, 2].isSorted() && !['b', 'a'].isSorted() && [2, 1, 3].sort() == [1, 2, 3]
        [1, 2].sum() == 3 && [].sum() == 0 && [duration('1s'), duration('2s')].sum() == duration('3s')
        [2, 1].min() == 1 && ['a', 'b'].max() == 'b' && [1, 2, 1].indexOf(1) == 0
        [1, 2, 1].lastIndexOf(1) == 2 && [1].includes(1) && 'a'.includes('a') && ![1].includes(2)
        [1, 2, 3].slice(1, 2) == [2] && [1, 2].reverse() == [2, 1] && lists.range(3) == [0, 1, 2]
        [[1], [[2]]].flatten() == [1, [2]] && [[1], [[2]]].flatten(2) == [1, 2]
        [1, 1.0, true, [1], [1], {'a': 1}, {'a': 1}].distinct() == [1, true, [1], {'a': 1}]
        sets.contains([1, 2], [2.0]) && !sets.contains([1], [1, 2]) && sets.equivalent([1, 1, 2], [2, 1])
        sets.intersects([1, 2], [2, 3]) && !sets.intersects([1], [])
    """,
    "times": """
        duration('1h30m') == duration('5400s') && duration('-1.5s') < duration('0')
        string(duration('1m1ms')) == '60.001s' && duration('90m').getHours() == 1
        timestamp('2030-01-01T01:00:00+01:00') == timestamp('2030-01-01T00:00:00Z')
        string(timestamp(0) + duration('1ns')) == '1970-01-01T00:00:00.000000001Z'
        timestamp(60) - timestamp(0) == duration('1m') && int(timestamp(60) - duration('1s')) == 59
        [timestamp('2030-02-03T04:05:06.007Z')].all(t, t.getFullYear() == 2030 && t.getMonth() == 1)
        [timestamp('2030-02-03T04:05:06.007Z')].all(t, t.getDate() == 3 && t.getDayOfMonth() == 2)
        [timestamp('2030-02-03T04:05:06.007Z')].all(t, t.getDayOfWeek() == 0 && t.getDayOfYear() == 33)
        [timestamp('2030-02-03T04:05:06.007Z')].all(t, t.getSeconds() == 6 && t.getMilliseconds() == 7)
        timestamp(0).getHours('Asia/Tokyo') == 9 && timestamp(0).getMinutes('-02:15') == 45
    """,
    "network": """
        isURL('https://a.example') && isURL('/path') && !isURL('a.example') && !isURL('https://a:b:c/')
        !isURL('https://a b/') && !isURL('/%zz') && url('HTTPS://u:p@a.example/').getScheme() == 'https'
        [url('https://[::1]:80/')].all(u, u.getHost() == '[::1]:80' && u.getHostname() == '::1')
        url('https://a:80/').getPort() == '80' && url('https://a/b c').getEscapedPath() == '/b%20c'
        url('/%ff b').getEscapedPath() == '/%FF%20b'
        url('/?a=1&a=2&b').getQuery() == {'a': ['1', '2'], 'b': ['']}
        isIP('::1') && !isIP('1.2.3.04') && !isIP('::ffff:1.2.3.4') && !isIP('fe80::1%eth0')
        ip('10.0.0.1').family() == 4 && ip('10.0.0.1').isGlobalUnicast() && ip('::').isUnspecified()
        ip('127.0.0.9').isLoopback() && ip('fe80::1').isLinkLocalUnicast()
        ip('224.0.0.1').isLinkLocalMulticast() && !ip('255.255.255.255').isGlobalUnicast()
        ip.isCanonical('2001:db8::1') && !ip.isCanonical('2001:DB8::1') && string(ip('::0001')) == '::1'
        isCIDR('10.0.0.1/8') && !isCIDR('10.0.0.0') && !isCIDR('10.0.0.0/33') && !isCIDR('10.0.0.0/08')
        cidr('10.0.0.0/8').containsIP('10.1.1.1') && !cidr('10.0.0.0/8').containsIP(ip('::1'))
        cidr('10.0.0.0/8').containsCIDR('10.1.0.0/16') && !cidr('10.0.0.0/8').containsCIDR('10.0.0.0/7')
        [cidr('10.0.0.1/8')].all(c, c != c.masked() && string(c.masked()) == '10.0.0.0/8')
        cidr('10.0.0.1/8').ip() == ip('10.0.0.1') && cidr('::/64').prefixLength() == 64
    """,
    "quantities, versions and formats": """
        isQuantity('1.5Gi') && !isQuantity('1GB') && quantity('200M') == quantity('0.2G')
        quantity('1Gi').isGreaterThan(quantity('1G')) && quantity('1m').isLessThan(quantity('1'))
        quantity('1k').add(1).sub(quantity('2')).asInteger() == 999 && !quantity('500m').isInteger()
        quantity('500m').asApproximateFloat() == 0.5 && quantity('-1').sign() == -1
        sign(quantity('0')) == 0 && quantity('1').compareTo(quantity('2')) == -1
        isSemver('1.2.3-a.1+b') && !isSemver('v1.2') && isSemver('v01.2', true) && !isSemver('1.0.0-01')
        [semver('1.2.3')].all(v, v.major() == 1 && v.minor() == 2 && v.patch() == 3)
        semver('1.0.0-rc.2').isLessThan(semver('1.0.0-rc.10')) && semver('v1', true) == semver('1.0.0+b')
        semver('1.0.0').isGreaterThan(semver('1.0.0-z')) && semver('1.0.0-9').isLessThan(semver('1.0.0-a'))
        !format.dns1123Label().validate('a-1').hasValue() && format.dns1035Label().validate('1').hasValue()
        !format.dns1123LabelPrefix().validate('a-').hasValue() && format.uuid().validate('a').hasValue()
        format.date().validate('2030-02-30').value() == ['invalid date'] && !format.named('x').hasValue()
        !format.named('qualifiedName').value().validate('example.com/a').hasValue()
    """,
}

ERRORS = """
    self.missing                                   => no such key: missing
    self.missing || false                          => no such key: missing
    self.nothing.deep                              => no such key: deep
    self.labels['x']                               => no such key: x
    self.ports[-1]                                 => index out of bounds: -1
    self.ports.all(p, p.tls.mode == 'Strict')      => no such key: tls
    self.ports.exists_one(p, p.tls.mode != '')     => no such key: tls
    self.min + self.ratio                          => no such overload: +(int, double)
    self.min < self.name                           => no such overload: <(int, string)
    self.min && true                               => no such overload: &&(int)
    self.min ? 1 : 2                               => a condition must be a bool, not int
    self.name.all(c, true)                         => no such overload: all(string)
    9223372036854775807 + self.min                 => integer overflow
    0u - 1u                                        => unsigned integer overflow
    int(1e19)                                      => integer overflow
    int(-9223372036854775808.0)                    => integer overflow
    duration('1' + 'd')                            => '1d' is not a duration
    timestamp(0).getHours('__init__/x')            => unknown time zone
    1 / 0                                          => division by zero
    1 % 0                                          => modulus by zero
    int('1_0')                                     => type conversion error
    string(b'\\xff')                               => invalid UTF-8
    self.?missing.value()                          => optional.none() dereference
    'a'.substring(2)                               => index out of range: 2
    'a'.matches('(' + '')                          => error parsing regexp: missing )
    '%d'.format(['a'])                             => %d cannot format string
    '%s'.format([])                                => index 0 out of range
    [].min()                                       => min called on empty list
    [1, 'a'].sort()                                => no such overload: sort(int, string)
    [1, 2].transformMapEntry(i, v, {'k': v})       => key k already exists
    duration(self.name)                            => 'Web-1' is not a duration
    timestamp('9999-12-31T23:59:59Z') + duration('1s') => timestamp overflow
    timestamp(0).getHours('../Mars')               => unknown time zone
    quantity('500m').asInteger()                   => cannot convert value to integer
    quantity(self.name)                            => 'Web-1' is not a quantity
"""


def evaluate(expression: str, **variables):
    variables = variables or {"self": SELF}
    return cel.compile_expression(expression, variables=tuple(variables)).evaluate(variables)


def lines(table: str) -> list[str]:
    return [line.strip() for line in table.strip().splitlines()]


@pytest.mark.parametrize("topic", TRUE)
def test_true_expressions(topic):
    assert [line for line in lines(TRUE[topic]) if evaluate(line) is not True] == []


@pytest.mark.parametrize("line", lines(ERRORS))
def test_errors_name_their_cause(line):
    expression, cause = (part.strip() for part in line.split("=>"))
    with pytest.raises(cel.EvaluationError) as raised:
        evaluate(expression)
    assert cause in str(raised.value)


def test_no_function_fails_with_anything_but_an_evaluation_error():
    samples: dict[type, list[object]] = {
        str: ["", "a", "-", "%.", "\0", "9" * 5000],
        bytes: [b"", b"\xff"],
        int: [0, -1, 2**63 - 1, -(2**63)],
        float: [0.0, float("nan"), float("-inf")],
        list: [[], [None], [[], {}], ["a", "b"], [cel.LazyFields({}, str)], [2**63 - 1, 1]],
        dict: [{}, {"a": []}],
        bool: [True],
        cel.LazyFields: [cel.LazyFields({"a": ""}, str)],
        cel.Timestamp: [cel.Timestamp.parse("0001-01-01"), cel.Timestamp.parse("9999-12-31T23:59:59Z")],
        cel.Duration: [cel.Duration(-(2**63))],
    }
    anything = [None, cel.NONE, *(values[-1] for values in samples.values())]
    for name, overloads in FUNCTIONS.items():
        for overload in overloads:
            choices = (anything if kind is object else samples.get(kind, []) for kind in overload.parameters)
            for arguments in itertools.product(*choices):
                with contextlib.suppress(cel.EvaluationError):
                    result = dispatcher(name)(cel.Budget(10_000), *arguments)
                    assert isinstance(result, overload.result), (name, arguments)


def test_sets_and_maps_by_keys_have_no_order():
    ports = cel.UnorderedList([{"name": "a", "port": 1}, {"name": "b", "port": 2}], keys=["name"])
    variables = {"tags": cel.UnorderedList(["a", "b"]), "ports": ports}
    assert evaluate("tags == ['b', 'a'] && tags != ['a', 'a'] && ports == ports.reverse()", **variables)
    assert evaluate("tags + ['c', 'a']", **variables) == ["a", "b", "c"]
    assert evaluate("(ports + [{'name': 'a', 'port': 3}]).map(p, p.port)", **variables) == [3, 2]


def test_the_authorizer_is_asked_what_the_expression_names():
    asked: list[Question] = []

    def allows(question: Question) -> bool:
        asked.append(question)
        return question.verb == "get"

    authorizer = Authorizer(allows, Question(resource="pods", namespace="shop"))
    for expression in (
        "authorizer.requestResource.subresource('log').check('get').allowed()",
        "!authorizer.group('apps').resource('deployments').name('web').check('delete').allowed()",
        "authorizer.serviceAccount('shop', 'bot').path('/healthz').check('get').allowed()",
    ):
        assert evaluate(expression, authorizer=authorizer) is True
    assert asked == [
        Question(verb="get", resource="pods", subresource="log", namespace="shop"),
        Question(verb="delete", group="apps", resource="deployments", name="web"),
        Question(verb="get", path="/healthz", service_account=("shop", "bot")),
    ]


def doubled(first: str, step: str) -> str:
    """Forty steps, each of which doubles `x`."""
    return f"[{first}]" + f".map(x, {step})" * 40


@pytest.mark.parametrize(
    "expression",
    [
        "self.all(a, self.all(b, self.all(c, self.all(d, true)))) || true",
        doubled("'ab'", "x + x"),
        doubled("[1]", "x + x"),
        doubled("'ab'", "x.replace('', x)"),
        doubled("'ab'", "[x, x].join()"),
        doubled("'ab'", "'%s%s'.format([x, x])"),
        doubled("1", "[x, x]") + ".all(x, x == x)",
        doubled("1", "[x, x]") + ".flatten(50)",
        doubled("1", "[x, x]") + ".distinct()",
        "lists.range(1000000000000)",
    ],
    ids=lambda expression: expression[:40],
)
def test_an_endless_expression_is_stopped(expression):
    program = cel.compile_expression(expression, variables=("self",))
    with pytest.raises(cel.CostError, match="too many steps"):
        program.evaluate({"self": list(range(1000))}, budget=cel.Budget(20_000))


@pytest.mark.parametrize(
    "expression",
    [
        "[url('/?' + text)].all(u, turns.all(i, u.getQuery() != {}))",
        "[url('/' + text)].all(u, turns.all(i, u.getEscapedPath().size() > 0))",
        "turns.all(i, keyed[text] == 1)",
        "turns.all(i, text in keyed)",
        "turns.map(i, text).distinct()",
        "turns.map(i, text).sort()",
        "turns.sortBy(i, text)",
        "turns.all(i, timestamp(0).getHours('No/Where') == 0)",
        r"turns.all(i, !''.matches(r'\pL{9}' + string(i)))",
        "text.matches('(a|b)*a(a|b){20}(c|d)*c(c|d){20}(e|f)*e(e|f){20}')",
    ],
)
def test_work_that_is_hidden_in_one_call_is_charged(expression):
    text = "a" * 50_000
    variables = {"text": text, "keyed": {text: 1}, "turns": list(range(1000))}
    program = cel.compile_expression(expression, variables=tuple(variables))
    with pytest.raises(cel.CostError):
        program.evaluate(variables, budget=cel.Budget(25_000))


def test_a_pattern_is_charged_for_its_compilation_once():
    assert evaluate(r"lists.range(1000).all(i, !''.matches(r'\pL{9}'))") is True


def test_a_pattern_that_is_too_large_is_not_tried_again_and_again(monkeypatch):
    monkeypatch.setattr(patterns, "_USUAL_MEMORY_BYTES", 1000)
    monkeypatch.setattr(patterns, "_MOST_MEMORY_BYTES", 2000)
    with pytest.raises(cel.EvaluationError, match="pattern too large"):
        evaluate("''.matches(self)", self="x{999}")
    with pytest.raises(cel.CostError):
        evaluate("[1, 2].all(i, ''.matches(self))", self="x{999}")


def test_a_search_from_the_end_takes_linear_time():
    half, start = "a" * 50_000, time.thread_time()
    assert evaluate("text.lastIndexOf(part)", text=half * 6, part=f"{half}b{half}") == -1
    assert time.thread_time() - start < scaled(1)


def test_one_expression_cannot_use_up_the_budget_of_the_others():
    budget = cel.Budget()
    with pytest.raises(cel.CostError, match="the expression needs more than 1,000,000 steps"):
        cel.compile_expression(doubled("'ab'", "x + x"), variables=()).evaluate({}, budget=budget)
    assert budget.left == 9_000_000
    assert cel.compile_expression("1 + 1", variables=()).evaluate({}, budget=budget) == 2


def test_a_pattern_that_backtracks_elsewhere_is_quick():
    assert evaluate("self.matches('(a+)+$')", self="a" * 100_000 + "b") is False
