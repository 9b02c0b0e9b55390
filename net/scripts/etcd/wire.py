"""The messages of etcd's v3 API that differ.py uses, by field number. Needs grpcio and protobuf, and no protoc."""

import types

import grpc
from google.protobuf import descriptor_pb2, descriptor_pool, message_factory

# number:name:type; `*` marks a repeated field, and `?` a member of the message's oneof.
MESSAGES = {
    "Empty": "",
    "Header": "1:cluster_id:u 2:member_id:u 3:revision:i 4:raft_term:u",
    "Pair": "1:key:y 2:create_revision:i 3:mod_revision:i 4:version:i 5:value:y 6:lease:i",
    "Event": "1:type:Kind 2:kv:Pair 3:prev_kv:Pair",
    "Range": "1:key:y 2:range_end:y 3:limit:i 4:revision:i 5:sort_order:e 6:sort_target:e 7:serializable:b "
    "8:keys_only:b 9:count_only:b 10:min_mod_revision:i 11:max_mod_revision:i 12:min_create_revision:i "
    "13:max_create_revision:i",
    "Ranged": "1:header:Header 2:kvs:*Pair 3:more:b 4:count:i",
    "Put": "1:key:y 2:value:y 3:lease:i 4:prev_kv:b 5:ignore_value:b 6:ignore_lease:b",
    "Stored": "1:header:Header 2:prev_kv:Pair",
    "Delete": "1:key:y 2:range_end:y 3:prev_kv:b",
    "Deleted": "1:header:Header 2:deleted:i 3:prev_kvs:*Pair",
    "Op": "1:request_range:?Range 2:request_put:?Put 3:request_delete_range:?Delete 4:request_txn:?Txn",
    "Outcome": "1:response_range:?Ranged 2:response_put:?Stored 3:response_delete_range:?Deleted 4:response_txn:?Done",
    "Compare": "1:result:e 2:target:Target 3:key:y 4:version:?i 5:create_revision:?i 6:mod_revision:?i 7:value:?y "
    "8:lease:?i 64:range_end:y",
    "Txn": "1:compare:*Compare 2:success:*Op 3:failure:*Op",
    "Done": "1:header:Header 2:succeeded:b 3:responses:*Outcome",
    "Compact": "1:revision:i 2:physical:b",
    "Headed": "1:header:Header",
    "Create": "1:key:y 2:range_end:y 3:start_revision:i 4:progress_notify:b 5:filters:*e 6:prev_kv:b 7:watch_id:i "
    "8:fragment:b",
    "Cancel": "1:watch_id:i",
    "Watch": "1:create_request:?Create 2:cancel_request:?Cancel 3:progress_request:?Empty",
    "Watched": "1:header:Header 2:watch_id:i 3:created:b 4:canceled:b 5:compact_revision:i 6:cancel_reason:s "
    "7:fragment:b 11:events:*Event",
    "Grant": "1:TTL:i 2:ID:i",
    "Lease": "1:ID:i 2:keys:b",
    "Living": "1:header:Header 2:ID:i 3:TTL:i",
    "Left": "1:header:Header 2:ID:i 3:TTL:i 4:grantedTTL:i 5:keys:*y",
    "Leases": "1:header:Header 2:leases:*Lease",
}
ENUMS = {"Kind": "PUT DELETE", "Target": "VERSION CREATE MOD VALUE LEASE"}
# Method: request, answer, and whether both are streams.
METHODS = {
    "KV/Range": ("Range", "Ranged", False),
    "KV/Put": ("Put", "Stored", False),
    "KV/DeleteRange": ("Delete", "Deleted", False),
    "KV/Txn": ("Txn", "Done", False),
    "KV/Compact": ("Compact", "Headed", False),
    "Watch/Watch": ("Watch", "Watched", True),
    "Lease/LeaseGrant": ("Grant", "Living", False),
    "Lease/LeaseRevoke": ("Lease", "Headed", False),
    "Lease/LeaseKeepAlive": ("Lease", "Living", True),
    "Lease/LeaseTimeToLive": ("Lease", "Left", False),
    "Lease/LeaseLeases": ("Empty", "Leases", False),
}


def _classes():
    F = descriptor_pb2.FieldDescriptorProto
    scalars = {"i": F.TYPE_INT64, "u": F.TYPE_UINT64, "e": F.TYPE_INT32, "b": F.TYPE_BOOL, "y": F.TYPE_BYTES,
               "s": F.TYPE_STRING}
    file = descriptor_pb2.FileDescriptorProto(name="wire", package="wire", syntax="proto3")
    for name, values in ENUMS.items():
        enum = file.enum_type.add(name=name)
        for number, value in enumerate(values.split()):
            enum.value.add(name=value, number=number)
    for name, fields in MESSAGES.items():
        message = file.message_type.add(name=name)
        if "?" in fields:
            message.oneof_decl.add(name="choice")
        for number, called, kind in (field.split(":") for field in fields.split()):
            label = F.LABEL_REPEATED if kind[0] == "*" else F.LABEL_OPTIONAL
            field = message.field.add(name=called, number=int(number), label=label)
            if kind[0] == "?":
                field.oneof_index = 0
            kind = kind.lstrip("*?")
            if kind in scalars:
                field.type = scalars[kind]
            else:
                field.type, field.type_name = F.TYPE_ENUM if kind in ENUMS else F.TYPE_MESSAGE, ".wire." + kind
    pool = descriptor_pool.DescriptorPool()
    pool.Add(file)
    return {name: message_factory.GetMessageClass(pool.FindMessageTypeByName("wire." + name)) for name in MESSAGES}


CLASSES = _classes()
pb = types.SimpleNamespace(**CLASSES)


def connect(endpoint):
    """The methods of a server without TLS, by their short names."""
    options = [("grpc.enable_http_proxy", 0), ("grpc.max_receive_message_length", -1)]
    channel = grpc.insecure_channel(endpoint.removeprefix("http://"), options)
    calls = {}
    for path, (request, answer, streams) in METHODS.items():
        make = channel.stream_stream if streams else channel.unary_unary
        calls[path.split("/")[1]] = make(
            "/etcdserverpb." + path, CLASSES[request].SerializeToString, CLASSES[answer].FromString)
    return calls


def covers(span, key):
    """Whether `key` and `range_end` of a request include this key."""
    if not span.range_end:
        return key == span.key
    return key >= span.key and (span.range_end == b"\0" or key < span.range_end)
