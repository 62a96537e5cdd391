/* SPDX-License-Identifier: MIT */
/* NFS version 3 and MOUNT (RFC 1813). See onc.x. */

enum stat3 { NFS3_NOT_SYNC = 10002, NFS3_TOO_SMALL = 10005, NFS3_BAD_TYPE = 10007 };

struct time3 { uint32_t s; uint32_t ns; };
struct device3 { uint32_t major; uint32_t minor; };
struct attr3 {
    uint32_t type; uint32_t mode; uint32_t nlink; uint32_t uid; uint32_t gid;
    uint64_t size; uint64_t used; device3 device; uint64_t fsid; uint64_t fileid;
    time3 atime; time3 mtime; time3 ctime;
};
struct before3 { uint64_t size; time3 mtime; time3 ctime; };
struct change3 { before3 *before; attr3 *after; };

enum set_time_how3 { TIME3_KEEP = 0, TIME3_NOW = 1, TIME3_GIVEN = 2 };
union set_time3 switch (set_time_how3 how) {
case TIME3_GIVEN: time3 time;
case TIME3_KEEP: case TIME3_NOW: void;
};
struct set3 { uint32_t *mode; uint32_t *uid; uint32_t *gid; uint64_t *size; set_time3 atime; set_time3 mtime; };
struct place3 { struct slice dir; struct slice name; };

struct setattr3 { struct slice handle; set3 set; time3 *guard; };
struct lookup3_res { struct slice handle; attr3 *attr; attr3 *dir; };
struct access3 { struct slice handle; uint32_t access; };
struct access3_res { attr3 *attr; uint32_t access; };
struct readlink3_res { attr3 *attr; struct slice target; };
struct range3 { struct slice handle; uint64_t offset; uint32_t count; };
/* The data follow. */
struct read3_res { attr3 *attr; uint32_t count; bool eof; };
struct write3 { range3 range; uint32_t stable; struct slice data; };
struct write3_res { change3 change; uint32_t count; uint32_t stable; uint64_t verifier; };
struct commit3_res { change3 change; uint64_t verifier; };

enum create_mode3 { CREATE3_UNCHECKED = 0, CREATE3_GUARDED = 1, CREATE3_EXCLUSIVE = 2 };
union create_how3 switch (create_mode3 mode) {
case CREATE3_UNCHECKED: case CREATE3_GUARDED: set3 set;
case CREATE3_EXCLUSIVE: uint64_t verifier;
};
struct create3 { place3 place; create_how3 how; };
struct mkdir3 { place3 place; set3 set; };
struct symlink3 { place3 place; set3 set; struct slice target; };
struct device_set3 { set3 set; device3 device; };
union node3 switch (uint32_t type) {
case 3: case 4: device_set3 device;
case 6: case 7: set3 set;
default: void;
};
struct mknod3 { place3 place; node3 node; };
struct made3_res { struct slice *handle; attr3 *attr; change3 dir; };

struct rename3 { place3 from; place3 to; };
struct rename3_res { change3 from; change3 to; };
struct link3 { struct slice handle; place3 place; };
struct link3_res { attr3 *attr; change3 dir; };

struct readdir3 { struct slice dir; uint64_t cookie; uint64_t verifier; uint32_t bytes; };
struct readdirplus3 { readdir3 names; uint32_t bytes; };
/* Entries follow, and then list_end3. */
struct readdir3_res { attr3 *dir; uint64_t verifier; };
struct entry3 { bool follows; uint64_t fileid; struct slice name; uint64_t cookie; };
struct entry_plus3 { entry3 entry; attr3 *attr; struct slice *handle; };
struct list_end3 { bool follows; bool eof; };

struct fsstat3_res {
    attr3 *attr;
    uint64_t bytes; uint64_t free_bytes; uint64_t usable_bytes;
    uint64_t files; uint64_t free_files; uint64_t usable_files;
    uint32_t steady_s;
};
struct sizes3 { uint32_t most; uint32_t best; uint32_t unit; };
struct fsinfo3_res {
    attr3 *attr; sizes3 read; sizes3 write; uint32_t readdir_best; uint64_t file_bytes_max;
    time3 time_step; uint32_t properties;
};
struct pathconf3_res {
    attr3 *attr; uint32_t link_max; uint32_t name_max;
    bool no_truncation; bool chown_restricted; bool case_insensitive; bool case_preserving;
};

struct mount3_res { struct slice handle; uint32_t flavors<4>; };
/* An item of a list of exports, or of an export's clients. */
struct mount_name3 { bool follows; struct slice name; };
