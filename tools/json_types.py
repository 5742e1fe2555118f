"""A mypy plugin that reads ``JsonOf[SomeStruct]`` as the `TypedDict` of that struct's JSON.

See `aeorsync.remote.admin.JsonOf`. The struct stays the only definition of a response, and mypy
rejects a field name that it lacks in ``reply[name]`` and ``reply.get(name)``.

    in the struct                 in its JSON
    -------------                 -----------
    a struct                      a TypedDict, with the attribute names as keys
    a field that may be unset     a key that is not required
    a tuple or set                a list
    a UUID or bytes               a str
    an enum                       a str, or an int for an IntEnum
"""

from collections.abc import Callable

from mypy import types
from mypy.nodes import StrExpr, TypeInfo, Var
from mypy.plugin import AnalyzeTypeContext, MethodContext, Plugin
from mypy.plugins.default import typed_dict_get_callback
from mypy.typeanal import TypeAnalyser

_STRUCT = "msgspec.Struct"
_TEXTS = {"uuid.UUID", "builtins.bytes"}
_LISTS = {"builtins.list", "builtins.tuple", "builtins.set", "builtins.frozenset"}


class JsonTypes(Plugin):
    """The hooks that mypy calls."""

    def get_type_analyze_hook(self, fullname: str) -> Callable[..., types.Type] | None:
        """Replace ``JsonOf[...]`` in annotations."""
        return _expand if fullname == "aeorsync.remote.admin.JsonOf" else None

    def get_method_hook(self, fullname: str) -> Callable[..., types.Type] | None:
        """Check the key of ``get``, for which mypy accepts any text."""
        return _check_get if fullname == "typing.Mapping.get" else None


def _expand(context: AnalyzeTypeContext) -> types.Type:
    return _json_type(context.api.analyze_type(context.type.args[0]), context.api)


def _json_type(declared: types.Type, analyser: TypeAnalyser) -> types.Type:  # noqa: PLR0911
    declared = types.get_proper_type(declared)
    if isinstance(declared, types.UnionType):
        members = (member for member in declared.items if not _is_unset(member))
        return types.UnionType.make_union([_json_type(member, analyser) for member in members])
    if not isinstance(declared, types.Instance):
        return declared
    info, arguments = declared.type, [_json_type(inner, analyser) for inner in declared.args]
    if info.has_base(_STRUCT):
        return _typed_dict(info, analyser)
    if info.fullname in _LISTS:
        return analyser.named_type("builtins.list", arguments)
    if info.is_enum and info.has_base("builtins.int"):
        return analyser.named_type("builtins.int")
    if info.is_enum or any(map(info.has_base, _TEXTS)):
        return analyser.named_type("builtins.str")
    return declared.copy_modified(args=arguments)


def _typed_dict(struct: TypeInfo, analyser: TypeAnalyser) -> types.Type:
    fields, required = {}, set()
    for base in (base for base in reversed(struct.mro) if base.has_base(_STRUCT)):
        # Without this, mypy's cache would hide a change of a nested struct.
        analyser.api.cur_mod_node.module_refs.add(base.module_name)
        for name, symbol in base.names.items():
            if isinstance(symbol.node, Var) and not (symbol.node.is_classvar or name[0] == "_"):
                fields[name] = _json_type(symbol.node.type, analyser)
                if not any(map(_is_unset, types.flatten_nested_unions([symbol.node.type]))):
                    required.add(name)
    return types.TypedDictType(fields, required, set(), analyser.named_type("typing._TypedDict"))


def _is_unset(declared: types.Type) -> bool:
    return types.is_named_instance(declared, "msgspec.UnsetType")


def _check_get(call: MethodContext) -> types.Type:
    if isinstance(call.type, types.TypedDictType):
        for key in call.args[0]:
            if isinstance(key, StrExpr) and key.value not in call.type.items:
                call.api.msg.typeddict_key_not_found(call.type, key.value, key)
    return typed_dict_get_callback(call)


def plugin(_version: str) -> type[Plugin]:
    """Return the plugin's class; mypy calls this."""
    return JsonTypes
