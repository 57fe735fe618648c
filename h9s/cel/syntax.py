"""The syntax tree of an expression, and the parser that makes it."""

from __future__ import annotations

import re
from collections.abc import Callable, Container
from dataclasses import dataclass
from typing import Any, TypeVar

from h9s.cel.errors import CompileError
from h9s.cel.tokens import END, LITERAL, NAME, QUOTED_NAME, Token, tokens

T = TypeVar("T")

MAX_LENGTH = 100_000


@dataclass(slots=True)
class Node:
    """A node of the syntax tree, with its offset in the text."""

    offset: int


@dataclass(slots=True)
class Literal(Node):
    """A constant, such as `1` or `'a'`."""

    value: Any


@dataclass(slots=True)
class Name(Node):
    """The name of a variable or a type."""

    name: str


@dataclass(slots=True)
class Select(Node):
    """The selection of a field: `operand.field`, or `operand.?field`."""

    operand: Node
    field: str
    optional: bool


@dataclass(slots=True)
class Has(Node):
    """The test `has(operand.field)`."""

    operand: Node
    field: str


@dataclass(slots=True)
class Index(Node):
    """The lookup `operand[key]`, or `operand[?key]`."""

    operand: Node
    key: Node
    optional: bool


@dataclass(slots=True)
class Call(Node):
    """A call of a function or an operator.

    The name of a method begins with a dot, and its receiver is the first argument.
    """

    function: str
    arguments: list[Node]


@dataclass(slots=True)
class Macro(Node):
    """A macro that binds variables: `operand.name(variables..., bodies...)`."""

    name: str
    operand: Node
    variables: list[str]
    bodies: list[Node]


@dataclass(slots=True)
class Entry:
    """An entry of a map, an object or a list. In a list, `key` is None.

    It is `optional` if it is written with `?`.
    """

    key: Node | None
    value: Node
    optional: bool


@dataclass(slots=True)
class ListOf(Node):
    """A list that is written out: `[a, b]`."""

    entries: list[Entry]


@dataclass(slots=True)
class MapOf(Node):
    """A map `{key: value}`, or with a type's name an object `Object{field: value}`."""

    entries: list[Entry]
    type_name: str = ""


#: (name, number of arguments) -> how many of them are variables.
_MACROS = {
    **{(name, 2): 1 for name in ("all", "exists", "exists_one", "existsOne", "filter", "map", "sortBy")},
    **{(name, 3): 2 for name in ("all", "exists", "exists_one", "existsOne")},
    **{(name, n): 2 for name in ("transformList", "transformMap", "transformMapEntry") for n in (3, 4)},
    ("map", 3): 1,
    ("optMap", 2): 1,
    ("optFlatMap", 2): 1,
}
_PRECEDENCE = {
    operator: level
    for level, operators in enumerate(("||", "&&", "== != < <= > >= in", "+ -", "* / %"), start=1)
    for operator in operators.split()
}
_ESCAPES = {"underscores": "__", "dot": ".", "dash": "-", "slash": "/"}
_RESERVED = (
    "true|false|null|in|as|break|const|continue|else|for|function|if|import|let|loop|package|namespace|return|"
    "var|void|while"
)


def parse(text: str, functions: Container[str]) -> Node:
    """Return the syntax tree of an expression, or raise CompileError.

    `functions` has the names of the known functions. They are needed to tell a function with a dotted name,
    such as `sets.contains(a, b)`, from a method of a variable `sets`.
    """
    if len(text) > MAX_LENGTH:
        raise CompileError(f"the expression is longer than {MAX_LENGTH:,} characters", text, 0)
    parser = _Parser(text, functions)
    tree = parser.expression()
    parser.expect(END)
    return tree


def dotted_name(node: Node) -> str:
    """Return `a.b.c` if that is all that the node is, and otherwise ""."""
    if isinstance(node, Select) and not node.optional and (prefix := dotted_name(node.operand)):
        return f"{prefix}.{node.field}"
    return node.name if isinstance(node, Name) else ""


def property_name(field: str) -> str:
    """Return the property that Kubernetes' escapes stand for: `__namespace__`, `x__dash__y`."""
    if "__" not in field:
        return field
    if word := re.fullmatch(f"__({_RESERVED})__", field):
        return word[1]
    return re.sub("__(underscores|dot|dash|slash)__", lambda escape: _ESCAPES[escape[1]], field)


class _Parser:
    """A recursive-descent parser for one expression."""

    def __init__(self, text: str, functions: Container[str]) -> None:
        self._text = text
        self._functions = functions
        #: The remaining tokens in reverse order, so that the next one can be popped from the end.
        self._tokens = tokens(text)[::-1]

    def expression(self) -> Node:
        condition = self._binary(1)
        if not (mark := self._accept("?")):
            return condition
        then = self._binary(1)
        self.expect(":")
        return Call(mark.offset, "?:", [condition, then, self.expression()])

    def expect(self, *kinds: str) -> Token:
        if self._tokens[-1].kind not in kinds:
            raise self._unexpected({END: "an operator", NAME: "a name"}.get(kinds[0], f"'{kinds[0]}'"))
        return self._tokens.pop()

    def _accept(self, kind: str) -> Token | None:
        return self._tokens.pop() if self._tokens[-1].kind == kind else None

    def _unexpected(self, wanted: str) -> CompileError:
        token = self._tokens[-1]
        found = "the end" if token.kind == END else repr(token.value)[:40]
        return CompileError(f"Syntax error: expected {wanted}, found {found}", self._text, token.offset)

    def _binary(self, lowest: int) -> Node:
        """Parse operands that are joined by binary operators of at least the precedence `lowest`."""
        left = self._unary()
        while (level := _PRECEDENCE.get(self._tokens[-1].kind, 0)) >= lowest:
            operator = self._tokens.pop()
            right = self._binary(level + 1)
            if operator.kind in ("&&", "||") and isinstance(left, Call) and left.function == operator.kind:
                # Flat, so that a long chain is not a deep tree.
                left.arguments.append(right)
            else:
                left = Call(operator.offset, operator.kind, [left, right])
        return left

    def _unary(self) -> Node:
        operator = self._accept("!") or self._accept("-")
        if operator is None:
            return self._member(self._primary())
        following = self._tokens[-1]
        if operator.kind == "-" and following.kind == LITERAL and type(following.value) in (int, float):
            # The sign becomes a part of the literal, or the least int would be too large without it.
            self._tokens[-1] = Token(LITERAL, -following.value, operator.offset)
            return self._member(self._primary())
        return Call(operator.offset, operator.kind, [self._unary()])

    def _primary(self) -> Node:
        if token := self._accept(LITERAL):
            if type(token.value) is int and not -(2**63) <= token.value < 2**63:
                raise CompileError("Syntax error: the number is too large", self._text, token.offset)
            return Literal(token.offset, token.value)
        if self._accept("("):
            inner = self.expression()
            self.expect(")")
            return inner
        if token := self._accept("["):
            return ListOf(token.offset, self._until("]", lambda: self._entry(None)))
        if token := self._accept("{"):
            return MapOf(token.offset, self._until("}", lambda: self._entry(self.expression)))
        # A name may begin with a dot, which is ignored.
        self._accept(".")
        if not (token := self._accept(NAME)):
            raise self._unexpected("a value")
        if not self._accept("("):
            return Name(token.offset, token.value)
        arguments = self._until(")", self.expression)
        if token.value != "has":
            return Call(token.offset, token.value, arguments)
        if len(arguments) != 1 or not isinstance(field := arguments[0], Select) or field.optional:
            raise CompileError("invalid argument to has() macro: expected a.b", self._text, token.offset)
        return Has(field.offset, field.operand, field.field)

    def _member(self, node: Node) -> Node:
        """Parse the fields, methods and indexes that follow `node`."""
        while True:
            if self._accept("."):
                optional = bool(self._accept("?"))
                name = self.expect(NAME, QUOTED_NAME)
                if not optional and self._accept("("):
                    node = self._method(node, name, self._until(")", self.expression))
                elif name.value == "requestResource" and dotted_name(node) == "authorizer":
                    # This variable is written like a field, but h9s implements it as a method.
                    node = Call(name.offset, ".requestResource", [node])
                else:
                    node = Select(name.offset, node, name.value, optional)
            elif bracket := self._accept("["):
                optional = bool(self._accept("?"))
                node = Index(bracket.offset, node, self.expression(), optional)
                self.expect("]")
            elif self._tokens[-1].kind == "{" and (type_name := dotted_name(node)):
                self._tokens.pop()
                node = MapOf(node.offset, self._until("}", lambda: self._entry(self._field)), type_name)
            else:
                return node

    def _method(self, operand: Node, name: Token, arguments: list[Node]) -> Node:
        """Return the node for `operand.name(...)`: a function with a dotted name, a macro or a method."""
        if isinstance(operand, Name) and (function := f"{operand.name}.{name.value}") in self._functions:
            return Call(operand.offset, function, arguments)
        count = _MACROS.get((name.value, len(arguments)))
        if count is None:
            return Call(name.offset, f".{name.value}", [operand, *arguments])
        variables = [argument.name for argument in arguments[:count] if isinstance(argument, Name)]
        if len(set(variables)) != count:
            wanted = "a simple name" if count == 1 else "two different simple names"
            raise CompileError(f"{name.value}() must begin with {wanted}", self._text, arguments[0].offset)
        return Macro(name.offset, name.value, operand, variables, arguments[count:])

    def _field(self) -> Node:
        name = self.expect(NAME, QUOTED_NAME)
        return Literal(name.offset, property_name(name.value))

    def _entry(self, parse_key: Callable[[], Node] | None) -> Entry:
        optional = bool(self._accept("?"))
        if parse_key is None:
            return Entry(None, self.expression(), optional)
        key = parse_key()
        self.expect(":")
        return Entry(key, self.expression(), optional)

    def _until(self, closing: str, parse_item: Callable[[], T]) -> list[T]:
        """Parse items that are separated by commas, up to and including the `closing` bracket."""
        items = []
        while not self._accept(closing):
            items.append(parse_item())
            if not self._accept(","):
                self.expect(closing)
                break
        return items
