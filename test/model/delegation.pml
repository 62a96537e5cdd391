/* SPDX-License-Identifier: MIT */
/* A directory is delegated to mount A, and mount B looks at it and changes it
 * (src/meta/delegation.c, src/client/delegated.c).
 *
 * The directory is one number, which each change raises. A changes its image, and sends steps
 * later. A's kernel keeps what A has told it. The primary may be replaced once. A may fall silent at
 * any moment; then it is fenced, and its unsent steps no longer count.
 *
 * Time. A confirmation is a flag that may end at any moment. The server's wait for a silent mount
 * ends only when that flag has, and what the kernel keeps; so does a new primary's wait before a
 * change. Left out: files, several directories, steps that are sent late.
 *
 * Property. Whoever looks sees every change that a program was told of, unless it was lost with a
 * fence.
 *
 *  right: CHANGES=4
 *  wrong: NO_ROW
 *  wrong: STEPS_UNSENT
 *  wrong: KEPT_UNTOLD
 *  wrong: CONFIRMS_RECALLED
 *  wrong: GRANTS_LEASED */

#ifndef NO_ROW
#define NO_ROW 0
#endif
#ifndef STEPS_UNSENT
#define STEPS_UNSENT 0
#endif
#ifndef KEPT_UNTOLD
#define KEPT_UNTOLD 0
#endif
#ifndef CONFIRMS_RECALLED
#define CONFIRMS_RECALLED 0
#endif
#ifndef GRANTS_LEASED
#define GRANTS_LEASED 0
#endif
#ifndef CHANGES
#define CHANGES 3
#endif

byte truth;  /* what programs were told */
byte stored; /* what the server has */
byte image, kernel_a, kernel_b;

bool delegated, row, inherited, recalling, lease_a, lease_b, replaced; /* at the server */
bool waited;                      /* for a silent A, since the recall began */
bool holds, leaving, confirmed, fenced, a_keeps, b_keeps; /* at the mounts */

#define HIDDEN (delegated || inherited)

active proctype mount_a()
{
    end: do
    :: atomic { !holds && !leaving && !fenced && !HIDDEN && !recalling && (!lease_b || GRANTS_LEASED) ->
                delegated = true; holds = true; confirmed = true; image = stored; row = !NO_ROW }
    :: atomic { holds && delegated && (!recalling || CONFIRMS_RECALLED) && !fenced -> confirmed = true }
    :: atomic { holds && confirmed && truth < CHANGES -> image++; truth++; a_keeps = false }
    :: atomic { holds && confirmed -> assert(image == truth); kernel_a = image; a_keeps = true }
    :: atomic { (holds || leaving) && !fenced -> stored = image }
    :: atomic { holds -> holds = false; leaving = true } /* recalled, or for any other reason */
    :: atomic { leaving && !fenced && (stored == image || STEPS_UNSENT) ->
                lease_a = a_keeps && !KEPT_UNTOLD;
                leaving = false; delegated = false; inherited = false; row = false;
                recalling = false; waited = false }
    :: atomic { a_keeps -> assert(kernel_a == truth) }
    od
}

active proctype mount_b()
{
    end: do
    :: atomic { HIDDEN -> recalling = true }
    :: atomic { !HIDDEN -> assert(stored == truth); kernel_b = stored; b_keeps = true; lease_b = true }
    :: atomic { lease_a -> a_keeps = false; lease_a = false } /* an ordinary recall */
    :: atomic { !HIDDEN && !lease_a && truth < CHANGES -> stored++; truth++; b_keeps = false }
    :: atomic { b_keeps -> assert(kernel_b == truth) }
    od
}

active proctype world()
{
    end: do
    :: confirmed = false
    :: a_keeps = false
    :: atomic { b_keeps = false; lease_b = false }
    :: atomic { recalling && !confirmed && !a_keeps -> waited = true }
    :: atomic { waited -> fenced = true; truth = stored; delegated = false; inherited = false;
                row = false; recalling = false; waited = false }
    /* The leases of the last primary are waited out (stranger.c), so they count on. */
    :: atomic { !replaced -> replaced = true; inherited = row; delegated = false;
                recalling = false; waited = false }
    od
}
