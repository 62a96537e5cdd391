/* SPDX-License-Identifier: MIT */
/* The rows of claudefs.c for two sites. No include guard: this stands inside its table. */

/* clang-format off */
{"site invite", "", "Let another cluster become the second site of this one",
 "It prints the command for the other site, whose cluster must have no files. From then on both\n"
 "keep the same tree. Programs can change either one, and never wait for the other. Where both\n"
 "have changed the same thing, the later change stays, and the other one is kept: see claudefs\n"
 "conflict ls. After a failover, the new site takes the place of the one that is gone.",
 "claudefs site invite", session_options, 0, 0, command_site_invite},
{"site join", "TOKEN@ADDR,...", "Make this empty cluster the second site of another one",
 "claudefs site invite, on the other site, prints the argument. The servers of this site call\n"
 "those addresses, so only the other site needs an open port. Write other addresses, up to 8,\n"
 "if a gateway lies between the two. If users have other numbers here, run claudefs site set\n"
 "--idmap first. The argument - reads TOKEN@ADDR from standard input, unseen by other users.",
 "claudefs site join cfsite1.0123...@192.0.2.1:7400", session_options, 1, 1, command_site_join},
{"site status", "", "Show the line to the other site, and what waits to travel",
 "For each volume and way: the bytes that wait, and for how long the oldest change has waited.\n"
 "A + means at least. In JSON, lag_bytes is 0 only if both ways were just counted and\n"
 "nothing waits; it is null if that cannot be told. The exit code is 1 if there is a problem.\n"
 "\n"
 "--unsent lists the paths that the other site may lack, as \"changed\" or \"removed\". Use it on\n"
 "a site that was replaced or forgotten, before claudefs site forget ends that list.",
 "claudefs site status",
 (const struct command_option[]){
     {"unsent", 0, NULL, "list what has not been sent, instead; for an admin's key"},
     {"json", 0, NULL, "for programs"}, SESSION_OPTIONS, OPTIONS_END},
 0, 0, command_site_status},
{"site set", "", "Change how this site speaks to the other one, or show it",
 "Each site has settings of its own. They can be set before the sites are joined.\n"
 "\n"
 "The program of --on-conflict must be on all servers of this site, and runs as their user. It\n"
 "gets the report on standard input, and CLAUDEFS_CONFLICT, CLAUDEFS_KIND, CLAUDEFS_VOLUME and\n"
 "CLAUDEFS_PATH in its environment. Users choose these paths: quote them. One runs at a time, for\n"
 "30 s at most. If too many calls wait, further ones are dropped, and the server's log says so.",
 "claudefs site set --rate 10M --schedule 22:00-06:00",
 (const struct command_option[]){
     {"rate", 0, "SIZE|none", "at most so many bytes a second, each way; from 16K"},
     {"schedule", 0, "HH:MM-HH:MM", "changes travel only between these times, in UTC; or always"},
     {"idmap", 0, "[u:|g:]THERE:HERE:COUNT,...",
      "users and groups, or one of both, that have other numbers on the other site; or none. "
      "Numbers that a range displaces get those that it leaves free. Set it on one site only"},
     {"on-conflict", 0, "FILE|none", "the absolute path of a program to run for each conflict"},
     {"addresses", 0, "ADDR,...", "on the site that has joined: where the other one is reached"},
     SESSION_OPTIONS, OPTIONS_END},
 0, 0, command_site_set},
{"site pause", "", "Let no change travel between the sites",
 "Both sites go on, and note their changes. claudefs status warns until the line is resumed.",
 "claudefs site pause", session_options, 0, 0, command_site_pause},
{"site resume", "", "Let changes travel again, after a pause or a failover",
 "After a failover, this is the way back if the other site still has its files. The two merge\n"
 "what each has changed meanwhile, and volumes with send=in are read-only here again.",
 "claudefs site resume", session_options, 0, 0, command_site_resume},
{"site failover", "", "Go on without the other site, which is gone",
 "Volumes that only the other site could change become writable, and locks are not refused any\n"
 "more. Other volumes need no failover: each site works alone at any time. What had not arrived\n"
 "is missing. Changes are still noted, so claudefs site resume is a way back. claudefs site\n"
 "invite fills a new site instead; volumes that were received are sent to that one.",
 "claudefs site failover",
 (const struct command_option[]){
     {"force", 0, NULL, "also if the other site answers"}, SESSION_OPTIONS, OPTIONS_END},
 0, 0, command_site_failover},
{"site forget", "", "End the bond with the other site for good",
 "This cluster keeps its files, and notes no more changes. The two cannot be joined again unless\n"
 "one of them is empty. Run it on both sites if both live on.",
 "claudefs site forget",
 (const struct command_option[]){
     {"force", 0, NULL, "also without a failover before"}, SESSION_OPTIONS, OPTIONS_END},
 0, 0, command_site_forget},
{"conflict ls", "", "Show where both sites have changed the same thing",
 "The later change has won. What has lost lies in VOLUME/.conflicts/DATE/ID, on both sites, until\n"
 "it is dropped. Only root can look there, and whoever has a key that does not squash root.",
 "claudefs conflict ls", status_options, 0, 0, command_conflict_list},
{"conflict show", "ID", "Show a conflict, with its winner and its loser", NULL,
 "claudefs conflict show 0a1b2c3d4e5f", status_options, 1, 1, command_conflict_show},
{"conflict restore", "ID", "Put the loser of a conflict back",
 "Winner and loser change places, so nothing is lost, and a second restore undoes the first.\n"
 "Other hard links of the winner stay with it. If attributes have lost, these are swapped. The\n"
 "conflict stays until it is dropped, and its age counts from the restore.",
 "claudefs conflict restore 0a1b2c3d4e5f --to /home/anna/thesis.other",
 (const struct command_option[]){
     {"to", 0, "PATH", "move the loser to this free path in its volume; the winner stays"},
     {"json", 0, NULL, "for programs"}, SESSION_OPTIONS, OPTIONS_END},
 1, 1, command_conflict_restore},
{"conflict drop", "[ID...]", "Delete conflicts with all that they keep, on both sites", NULL,
 "claudefs conflict drop --older-than 30d",
 (const struct command_option[]){
     {"all", 0, NULL, "all that there are"},
     {"older-than", 0, "TIME", "those that were reported, or last restored, so long ago: 12h, 30d"},
     {"json", 0, NULL, "for programs"}, SESSION_OPTIONS, OPTIONS_END},
 0, -1, command_conflict_drop},
    /* clang-format on */
