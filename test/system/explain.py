# SPDX-License-Identifier: MIT
"""`claudefs explain` knows the codes that a cluster in trouble really prints: in its status, in its logs,
and in the messages of failed commands. tools/check-codes notices a code that has no explanation."""
import json
import os
import re
import shutil
import subprocess
from concurrent.futures import ThreadPoolExecutor

import cluster
from cluster import CLAUDEFS, ROOT, Cluster, check, run, wait_for


def explain(*words):
    return json.loads(run(CLAUDEFS, "explain", "--json", *words))["codes"]


def failure(*words):
    done = subprocess.run([CLAUDEFS, *words], capture_output=True, text=True, check=False)
    check(done.returncode != 0, f"{words} fails")
    return done.stderr


def all_are_explained():
    listed = run(CLAUDEFS, "explain")
    for row in explain():
        text = run(CLAUDEFS, "explain", row["code"])
        check(f"  {row['code']} " in listed, f"{row['code']} is in the list")
        check(all(len(line) <= 80 for line in (text + listed).splitlines()), f"80 columns:\n{text}")
        for field in ("means", "effect", "fix"):
            check(row[field].endswith(".") and f"{field} {row[field]}" in " ".join(text.split()),
                  f"{field} is a whole sentence:\n{text}")
    for given, code in (("err_timed_out", "ERR_TIMED_OUT"), ("2064", "ERR_TIMED_OUT"), ("69", "EX_UNAVAILABLE"),
                        ("ENOTEMPTY", "ENOTEMPTY"), ("5", "EIO")):
        check(explain(given)[0]["code"] == code, f"{given} is {code}")
    check("did you mean clock-off" in failure("explain", "clock-o"), "a part of a code leads to the whole")
    check("no code '0'" in failure("explain", "0"), "0 is no code")


def fixes_name_commands():
    commands = set(re.findall(r"^  (\S+(?: \S+)?)  ", run(CLAUDEFS, "--help"), re.M))
    for row in explain():
        for first, second in re.findall(r"claudefs ([a-z]+)(?: ([a-z]+))?", " ".join(map(str, row.values()))):
            check(first in commands or f"{first} {second}" in commands,
                  f"{row['code']} names claudefs {first} {second}, which is no command")


def reasons(demo):
    status = demo.status()
    return dict(zip(status["codes"], status["reasons"]))


def without_majority(demo):
    """The last map has node3 up. No command may go by that, or blame the server that is left."""
    status = demo.status()
    check(not any("node1" in reason for reason in status["reasons"]), f"node1 is well: {status['reasons']}")
    wait_for(lambda: "may be old" in cluster.complaint(0, CLAUDEFS, "node", "list", "--dir", demo.dir), 20, "a warning")
    first, _, third = (node["addr"] for node in status["nodes"])
    orders = {("node", "remove", "3"): "takes no orders", ("node", "add"): "takes no orders",
              ("device", "replace", third, f"{demo.scratch}/new"): "takes no orders",
              ("job", "pause", "rebuild"): "may still take effect",
              ("key", "revoke", "0123456789abcdef"): "may still take effect",
              ("key", "add", "late", f"{demo.scratch}/late.key"): "claudefs key revoke late"}
    with ThreadPoolExecutor(len(orders)) as pool:
        for order, said in zip(orders, pool.map(lambda order: failure(*order, "--cluster", first), orders)):
            check(orders[order] in said, f"{order}: {said}")


def trouble_is_explained(demo):
    demo.kill(2)
    wait_for(lambda: "node2" in reasons(demo).get("node-down", ""), 60, "status to name node-down")
    wait_for(lambda: "(claudefs explain node-down)" in demo.claudefs("status", ok=(1, 2)), 60, "the text to name it")
    demo.kill(3)
    wait_for(lambda: list(reasons(demo))[:1] == ["no-majority"], 60, "the cause to come first")
    check(all(explain(code)[0]["kind"] == "problem" for code in demo.status()["codes"]), "each is a problem")
    wait_for(lambda: demo.status()["nodes"][0]["state"] != "up", 20, "the last lease to end")
    without_majority(demo)

    blank = os.path.join(demo.scratch, "blank")
    with open(blank, "wb") as file:
        file.truncate(1 << 30)
    log = subprocess.run([cluster.CLAUDEFSD, "--disk", blank], capture_output=True, text=True, check=False).stderr
    codes = re.findall(r"Z (?:warn|error) (\S+)|error=(E\w+)", log)
    check(("", "ERR_NOT_FORMATTED") in codes and any(event for event, _ in codes), f"a server complains: {log}")
    check(all(explain(event or error) for event, error in codes), "its events and errors are known")

    check(failure("ls", "--dir", blank + "-not", "cfs:/").endswith("more    claudefs explain EX_NOINPUT\n"),
          "a failed command has the code of its exit")
    told = failure("device", "dump", blank)
    check("claudefs explain ERR_NOT_FORMATTED" in told, f"or that of its error: {told}")


def new_codes_are_noticed(demo):
    tree = os.path.join(demo.scratch, "tree")
    shutil.copytree(os.path.join(ROOT, "src"), os.path.join(tree, "src"))
    with open(os.path.join(tree, "src", "cmd", "new.c"), "w") as file:
        file.write('log_warn(\n"new-event", "a=b");\nlog_error(name, "a=b");\nlog_info("harmless", "a=b");\n'
                   'status_add_reason(view, STATUS_WARN, "new-problem", text);\n')
    with open(os.path.join(tree, "src", "base", "errors_table.h"), "a") as file:
        file.write('X(ERR_NEW, 3000, EIO, NEVER, "new")\n')
    with open(os.path.join(tree, "src", "cmd", "explain_table.h"), "a") as file:
        file.write('EVENT("old-event", "A.", "B.", "C.")\n')
    told = run(os.path.join(ROOT, "tools", "check-codes"), tree, ok=(1,))
    for part in ('EVENT("new-event", ', 'PROBLEM("new-problem", ', "ERROR(ERR_NEW, ", "new.c:3: a code is expected",
                 "nothing prints old-event", " 5 violations"):
        check(part in told, f"check-codes says {part}:\n{told}")


def test():
    all_are_explained()
    fixes_name_commands()
    demo = Cluster(size="1G", mount=False)
    trouble_is_explained(demo)
    new_codes_are_noticed(demo)


cluster.main(test)
