# SPDX-License-Identifier: MIT
"""A cluster that was switched off for a year starts as if nothing had happened, and renews its
certificates. If the clock of one
server is wrong, `claudefs status` says which one, by how much, and what to do.

The servers get another wall clock from a library that is loaded before the one of C."""
import calendar
import os
import re
import shutil
import ssl
import subprocess
import time

import cluster
from cluster import Cluster, check, note, run, wait_for
from wire import connect

YEAR_S, OFF_S = 366 * 86400, 630
SOURCE = """
#include <stdlib.h>
#include <sys/syscall.h>
#include <sys/time.h>
#include <time.h>
#include <unistd.h>
int clock_gettime(clockid_t clock, struct timespec *now)
{
    long result = syscall(SYS_clock_gettime, clock, now);
    const char *ahead = getenv("CLOCK_AHEAD_S");
    if (result == 0 && clock == CLOCK_REALTIME && ahead)
        now->tv_sec += atol(ahead);
    return (int)result;
}
time_t time(time_t *ret_now)
{
    struct timespec now;
    clock_gettime(CLOCK_REALTIME, &now);
    if (ret_now)
        *ret_now = now.tv_sec;
    return now.tv_sec;
}
int gettimeofday(struct timeval *now, void *zone)
{
    struct timespec exact;
    clock_gettime(CLOCK_REALTIME, &exact);
    *now = (struct timeval){exact.tv_sec, exact.tv_nsec / 1000};
    return 0;
}
"""


def set_clock(library, ahead_s):
    """Of all processes that are started from now on."""
    os.environ.update(LD_PRELOAD=library, CLOCK_AHEAD_S=str(ahead_s))


def clock_reasons(demo):
    return [reason for reason in demo.status()["reasons"] if "clock" in reason]


def days_left(certificate):
    """In a year from now. certificate: DER, whose second UTCTime or GeneralizedTime is its end."""
    end = re.findall(rb"(?:\x17\x0d|\x18\x0f20)(\d{12})Z", certificate)[1].decode()
    return round((calendar.timegm(time.strptime(end, "%y%m%d%H%M%S")) - time.time() - YEAR_S) / 86400)


def days_of_file(path):
    with open(path) as file:
        text = re.search(f"{ssl.PEM_HEADER}.*?{ssl.PEM_FOOTER}", file.read(), re.DOTALL)[0]
    return days_left(ssl.PEM_cert_to_DER_cert(text))


def make_keys(demo):
    """One key in three files, and a revoked one."""
    keys = {name: os.path.join(demo.scratch, "keys", name) for name in ("lab", "link", "fixed", "gone")}
    os.mkdir(os.path.join(demo.scratch, "keys"))
    for name in ("lab", "gone"):
        demo.claudefs("key", "add", name, keys[name])
    demo.claudefs("key", "revoke", "gone")
    os.symlink("lab", keys["link"])
    os.chmod(shutil.copy(keys["lab"], keys["fixed"]), 0o400)
    return keys


def certificates_are_renewed(demo, keys):
    addresses = [node["addr"] for node in demo.status()["nodes"]]

    def use(name, count=1):
        programs = [subprocess.Popen([cluster.CLAUDEFS, "ls", "--cluster", addresses[0], "cfs:/"],
                                     env={**os.environ, "CLAUDEFS_KEY": keys[name]},
                                     stdout=subprocess.DEVNULL, stderr=subprocess.DEVNULL) for _ in range(count)]
        return {program.wait(60) for program in programs} == {0}

    def renewals():
        return [act["name"] for act in demo.audit() if act["act"] == "renew" and act["name"]]

    for address in addresses:
        with connect(address, "") as conn:
            check(days_left(conn.getpeercert(binary_form=True)) == 90, f"the certificate of {address}")
    check(days_of_file(keys["lab"]) == 90 - 366, "a certificate that has ended")
    check(use("link", 8), "eight commands at once, with a certificate that has ended")
    wait_for(lambda: use("link") and days_of_file(keys["lab"]) == 90, 10, "a new certificate in the file")
    check(os.path.islink(keys["link"]) and os.stat(keys["lab"]).st_mode & 0o777 == 0o600, "link and mode stay")
    check(sorted(os.listdir(os.path.dirname(keys["lab"]))) == sorted(keys), "no draft is left")
    before = renewals()
    check(use("lab") and renewals() == before, "a new certificate is not renewed")
    check(use("fixed") and days_of_file(keys["fixed"]) < 0, "a copy that is read-only works, and stays")
    keys["pipe"] = os.path.join(demo.scratch, "pipe")
    os.mkfifo(keys["pipe"], 0o600)
    with subprocess.Popen(["cp", keys["fixed"], keys["pipe"]]):
        check(use("pipe"), "a key from a pipe is read once")
    check(not use("gone") and set(renewals()) == {"lab"}, f"a revoked key gets nothing: {renewals()}")
    demo.claudefs("key", "revoke", "lab")
    wait_for(lambda: not use("lab") and not use("fixed"), 30, "one revocation to end both certificates")


def test():
    demo = Cluster(size="1G")
    library = os.path.join(demo.scratch, "clock.so")
    run("cc", "-shared", "-fPIC", "-o", library, "-xc", "-", stdin=source_file(demo))
    first = os.path.join(demo.mnt, "first")
    with open(first, "w") as file:
        file.write("before")
    made_s = os.stat(first).st_mtime
    keys = make_keys(demo)
    demo.down()

    set_clock(library, YEAR_S)
    demo.up()
    note(f"up a year later, in {demo.up_seconds:.1f} s")
    with open(first) as file:
        check(file.read() == "before", "what was written a year ago")
    second = os.path.join(demo.mnt, "second")
    with open(second, "w") as file:
        file.write("after")
        file.flush()
        os.fsync(file.fileno())
    later_s = os.stat(second).st_mtime - made_s
    check(abs(later_s - YEAR_S) < 3600, f"the servers' clocks are {later_s:.0f} s later")
    with demo.second_mount() as other:
        check(sorted(os.listdir(other)) == ["first", "second"], "a new mount gets in, too")
    demo.claudefs("key", "add", "late", os.path.join(demo.scratch, "late.key"))
    demo.wait_ok(30)
    certificates_are_renewed(demo, keys)

    demo.kill(2)
    set_clock(library, YEAR_S + OFF_S)
    demo.start(2)
    wait_for(lambda: clock_reasons(demo), 30, "a word about the wrong clock")
    (reason,) = clock_reasons(demo)
    check(re.fullmatch(r"node2: its clock is 10m\d+s ahead of those of the other servers: "
                       r"set it \(timedatectl set-ntp true\)", reason), reason)
    note(reason)
    after = os.path.join(demo.mnt, "after")
    os.mkdir(after)
    off_s = os.stat(after).st_mtime - later_s - made_s
    check(abs(off_s) < OFF_S / 2, f"a file's time is off by {off_s:.0f} s")


def source_file(demo):
    path = os.path.join(demo.scratch, "clock.c")
    with open(path, "w") as file:
        file.write(SOURCE)
    return open(path)


if __name__ == "__main__":
    cluster.main(test)
