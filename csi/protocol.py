# SPDX-License-Identifier: MIT
"""The Container Storage Interface as gRPC: its messages, its refusals, and its server.

A service is an object with one method for each call of csi.proto. A method takes the request, and
returns the fields of the reply as a dictionary, or None. It refuses by raising Refusal.
"""
import concurrent.futures
import json
import logging
import os
import re
import subprocess
import time

import grpc
from google.protobuf import descriptor_pb2, descriptor_pool, message_factory

Code = grpc.StatusCode
CALLS_MAX = 64  # at a time; further ones get RESOURCE_EXHAUSTED
ID = re.compile(r"[a-z0-9][a-z0-9.-]{0,127}")  # of a volume or snapshot; safe in paths and unit names
# The plugin sets these options, or they would make the mount another one.
OWN_OPTIONS = {"key", "root", "log", "remount"}
# kubelet and the sidecars repeat these calls all day, so only their failures are logged.
QUIET = re.compile(r"Probe|.*Get.*|List.*")


class Refusal(Exception):
    """A call fails with a status code. Kubernetes shows the text as an event."""

    def __init__(self, code, text):
        super().__init__(text)
        self.code = code


def require(request, *fields):
    """INVALID_ARGUMENT if one of the fields is absent or empty."""
    present = {field.name for field, _ in request.ListFields()}
    for field in fields:
        if field not in present:
            raise Refusal(Code.INVALID_ARGUMENT, f"the request lacks {field}")


def access_mode(capability):
    """Its name in csi.proto; UNKNOWN also for a mode of a later specification."""
    mode = capability.access_mode
    return mode.Mode.Name(mode.mode) if mode.mode in mode.Mode.values() else "UNKNOWN"


def mount_options(capability):
    return [option for flag in capability.mount.mount_flags for option in flag.split(",") if option]


def why_unfit(capabilities):
    """Why no volume can be used in one of these ways. None if all are possible."""
    for capability in capabilities:
        if not capability.HasField("mount"):
            return "ClaudeFS has no block volumes: use volumeMode Filesystem"
        if capability.mount.fs_type not in ("", "claudefs"):
            return f"the type of file system is claudefs, not {capability.mount.fs_type}: leave fsType out"
        if access_mode(capability) == "UNKNOWN":
            return "the access mode is missing or unknown"
        for name in OWN_OPTIONS.intersection(option.split("=")[0] for option in mount_options(capability)):
            return f"the mount option {name} is the plugin's own: remove it from mountOptions"
    return None


def require_fit(capabilities, code):
    why = why_unfit(capabilities)
    if why:
        raise Refusal(code, why)


def load():
    """The calls of csi.proto, as {service: {method: (class of the request, class of the reply)}}."""
    here = os.path.dirname(os.path.realpath(__file__))
    compiled = subprocess.run(["protoc", "--descriptor_set_out=/dev/stdout", "csi.proto"], cwd=here,
                              stdout=subprocess.PIPE, check=True).stdout
    pool = descriptor_pool.DescriptorPool()
    pool.Add(descriptor_pb2.FileDescriptorSet.FromString(compiled).file[0])
    # protobuf 4.22 has replaced the factory by a function.
    class_of = getattr(message_factory, "GetMessageClass", None) or message_factory.MessageFactory(pool).GetPrototype
    return {name: {method.name: (class_of(method.input_type), class_of(method.output_type))
                   for method in service.methods}
            for name, service in pool.FindFileByName("csi.proto").services_by_name.items()}


def handler(name, method, request_class, reply_class):
    def answer(request, context):
        begin = time.monotonic()
        try:
            reply, code, why = reply_class(**(method(request) or {})), Code.OK, ""
        except Refusal as refusal:
            reply, code, why = None, refusal.code, str(refusal)
        except Exception as error:  # our bug, or the host's fault; the caller tries again
            logging.exception("call=%s", name)
            reply, code, why = None, Code.INTERNAL, f"{type(error).__name__}: {error}"
        if why or not QUIET.fullmatch(name):
            about = [getattr(request, field, "") for field in ("name", "volume_id", "snapshot_id")]
            logging.info("call=%s of=%s code=%s ms=%d%s", name, json.dumps("".join(about)), code.name,
                         1000 * (time.monotonic() - begin), f" why={json.dumps(why)}" if why else "")
        if code != Code.OK:
            context.abort(code, why)
        return reply
    return grpc.unary_unary_rpc_method_handler(answer, request_class.FromString, reply_class.SerializeToString)


def serve(endpoint, services):
    """A running server of {name in csi.proto: service}. All other calls get UNIMPLEMENTED."""
    calls = load()
    server = grpc.server(concurrent.futures.ThreadPoolExecutor(CALLS_MAX), maximum_concurrent_rpcs=CALLS_MAX)
    for name, service in services.items():
        handlers = {method: handler(method, getattr(service, method), *classes)
                    for method, classes in calls[name].items()}
        server.add_generic_rpc_handlers([grpc.method_handlers_generic_handler(f"csi.v1.{name}", handlers)])
    server.add_insecure_port(endpoint)  # gRPC replaces the socket of a plugin that was killed
    server.start()
    return server
