/* SPDX-License-Identifier: MIT */
/* NFS versions 4.0 (RFC 7530), 4.1 (RFC 8881) and 4.2 (RFC 7862), with extended attributes
 * (RFC 8276) and flexible files (RFC 8435). See onc.x.
 *
 * An array that always has one element when we write it stands here as a count and that element. */

%#include "front/nfs/onc.h"

enum stat4 {
    V4_OK = 0, V4_BAD_COOKIE = 10003, V4_NOTSUPP = 10004, V4_TOOSMALL = 10005,
    V4_SERVERFAULT = 10006, V4_BADTYPE = 10007,
    V4_DELAY = 10008, V4_SAME = 10009, V4_DENIED = 10010, V4_EXPIRED = 10011, V4_LOCKED = 10012,
    V4_GRACE = 10013, V4_SHARE_DENIED = 10015, V4_WRONGSEC = 10016, V4_CLID_INUSE = 10017,
    V4_RESOURCE = 10018, V4_NOFILEHANDLE = 10020, V4_MINOR_VERS_MISMATCH = 10021,
    V4_STALE_CLIENTID = 10022, V4_STALE_STATEID = 10023, V4_OLD_STATEID = 10024,
    V4_BAD_STATEID = 10025, V4_BAD_SEQID = 10026, V4_NOT_SAME = 10027, V4_SYMLINK = 10029,
    V4_RESTOREFH = 10030, V4_ATTRNOTSUPP = 10032, V4_NO_GRACE = 10033, V4_RECLAIM_BAD = 10034,
    V4_RECLAIM_CONFLICT = 10035, V4_BADXDR = 10036, V4_LOCKS_HELD = 10037, V4_OPENMODE = 10038,
    V4_BADOWNER = 10039, V4_BADNAME = 10041, V4_BAD_RANGE = 10042, V4_OP_ILLEGAL = 10044,
    V4_CB_PATH_DOWN = 10048, V4_BADIOMODE = 10049, V4_BADSESSION = 10052, V4_BADSLOT = 10053,
    V4_COMPLETE_ALREADY = 10054, V4_LAYOUTUNAVAILABLE = 10059, V4_NOMATCHING_LAYOUT = 10060,
    V4_RECALLCONFLICT = 10061, V4_UNKNOWN_LAYOUTTYPE = 10062, V4_SEQ_MISORDERED = 10063,
    V4_SEQUENCE_POS = 10064, V4_REQ_TOO_BIG = 10065, V4_REP_TOO_BIG = 10066,
    V4_REP_TOO_BIG_TO_CACHE = 10067, V4_RETRY_UNCACHED_REP = 10068, V4_TOO_MANY_OPS = 10070,
    V4_OP_NOT_IN_SESSION = 10071, V4_CLIENTID_BUSY = 10074, V4_SEQ_FALSE_RETRY = 10076,
    V4_ENCR_ALG_UNSUPP = 10079, V4_NOT_ONLY_OP = 10081, V4_WRONG_CRED = 10082,
    V4_WRONG_TYPE = 10083, V4_DELEG_REVOKED = 10087, V4_UNION_NOTSUPP = 10090,
    V4_BADLABEL = 10093, V4_NOXATTR = 10095, V4_XATTR2BIG = 10096
};

struct compound4 { struct slice tag; uint32_t minor; uint32_t count; };
struct compound4_res { uint32_t status; struct slice tag; uint32_t count; };
struct op4_res { uint32_t op; uint32_t status; };

/* ---- attributes ---- */

enum attr_number4 {
    A4_SUPPORTED = 0, A4_TYPE = 1, A4_EXPIRE_TYPE = 2, A4_CHANGE = 3, A4_SIZE = 4, A4_LINKS = 5,
    A4_SYMLINKS = 6, A4_NAMED = 7, A4_FSID = 8, A4_UNIQUE_HANDLES = 9, A4_LEASE = 10,
    A4_READ_ERROR = 11, A4_ACL = 12, A4_ACL_SUPPORT = 13, A4_CAN_SET_TIME = 15,
    A4_CASE_INSENSITIVE = 16, A4_CASE_PRESERVING = 17, A4_CHOWN_RESTRICTED = 18, A4_HANDLE = 19,
    A4_FILEID = 20, A4_FILES_USABLE = 21, A4_FILES_FREE = 22, A4_FILES = 23, A4_HOMOGENEOUS = 26,
    A4_SIZE_MAX = 27, A4_LINK_MAX = 28, A4_NAME_MAX = 29, A4_READ_MAX = 30, A4_WRITE_MAX = 31,
    A4_MODE = 33, A4_NO_TRUNCATION = 34, A4_NLINK = 35, A4_OWNER = 36, A4_GROUP = 37,
    A4_DEVICE = 41, A4_SPACE_USABLE = 42, A4_SPACE_FREE = 43, A4_SPACE = 44, A4_USED = 45,
    A4_ATIME = 47, A4_SET_ATIME = 48, A4_BTIME = 50, A4_TIME_STEP = 51, A4_CTIME = 52,
    A4_MTIME = 53, A4_SET_MTIME = 54, A4_MOUNTED_ON = 55, A4_LAYOUT_TYPES = 62,
    A4_LAYOUT_BLOCK = 65, A4_EXCLUSIVE_ATTRS = 75, A4_CLONE_BLOCK = 77, A4_CHANGE_TYPE = 79,
    A4_LABEL = 80, A4_MODE_UMASK = 81, A4_XATTRS = 82
};
struct attrs4 { struct bits which; struct slice values; };
struct time4 { int64_t s; uint32_t ns; };
struct set_time4 { time4 *given; };
struct pair4 { uint32_t first; uint32_t second; };
struct label4 { uint32_t format; uint32_t policy; struct slice data; };
struct ace4 { uint32_t type; uint32_t flags; uint32_t mask; struct slice who; };
struct change4 { bool atomic; uint64_t before; uint64_t after; };
/* Its 12 other bytes are ours to choose. */
struct stateid4 { uint32_t seqid; uint32_t gateway; uint64_t number; };
struct setattr4 { stateid4 stateid; attrs4 attrs; };

/* ---- names ---- */

struct access4_res { uint32_t supported; uint32_t access; };
union kind4 switch (uint32_t type) {
case 5: struct slice target;
case 3: case 4: pair4 device;
default: void;
};
struct create4 { kind4 kind; struct slice name; attrs4 attrs; };
struct create4_res { change4 change; struct bits set; };
struct rename4 { struct slice from; struct slice to; };
struct rename4_res { change4 from; change4 to; };
struct readdir4 { uint64_t cookie; uint64_t verifier; uint32_t name_bytes; uint32_t bytes; struct bits attrs; };
/* attrs4 follow. */
struct entry4 { bool follows; uint64_t cookie; struct slice name; };
struct secinfo_gss4 { struct slice oid; uint32_t quality; uint32_t service; };

struct setxattr4 { uint32_t how; struct slice name; struct slice value; };
struct listxattrs4 { uint64_t cookie; uint32_t bytes; };

/* ---- data ---- */

struct read4 { stateid4 stateid; uint64_t offset; uint32_t count; };
struct write4 { stateid4 stateid; uint64_t offset; uint32_t stable; struct slice data; };
struct write4_res { uint32_t count; uint32_t stable; uint64_t verifier; };
struct commit4 { uint64_t offset; uint32_t count; };
struct range4 { stateid4 stateid; uint64_t offset; uint64_t bytes; };
struct seek4 { stateid4 stateid; uint64_t offset; uint32_t what; };
struct seek4_res { bool eof; uint64_t offset; };
struct clone4 { stateid4 from; stateid4 to; uint64_t from_offset; uint64_t offset; uint64_t bytes; };
/* Sources on other servers would follow. Such a copy is refused, which ends the compound. */
struct copy4 { clone4 what; bool consecutive; bool synchronous; uint32_t source_count; };
struct copy4_res {
    uint32_t callback_count; uint64_t bytes; uint32_t stable; uint64_t verifier;
    bool consecutive; bool synchronous;
};

/* ---- opens and locks ---- */

struct owner4 { uint64_t client; struct slice name; };
enum create_mode4 { CREATE4_UNCHECKED = 0, CREATE4_GUARDED = 1, CREATE4_EXCLUSIVE = 2, CREATE4_EXCLUSIVE_1 = 3 };
struct exclusive4 { uint64_t verifier; attrs4 attrs; };
union create_how4 switch (create_mode4 mode) {
case CREATE4_UNCHECKED: case CREATE4_GUARDED: attrs4 attrs;
case CREATE4_EXCLUSIVE: uint64_t verifier;
case CREATE4_EXCLUSIVE_1: exclusive4 exclusive;
};
enum claim_kind4 {
    CLAIM4_NAME = 0, CLAIM4_PREVIOUS = 1, CLAIM4_DELEGATED_NAME = 2, CLAIM4_FORMER_NAME = 3,
    CLAIM4_HANDLE = 4, CLAIM4_DELEGATED_HANDLE = 5, CLAIM4_FORMER_HANDLE = 6
};
struct delegated4 { stateid4 stateid; struct slice name; };
union claim4 switch (claim_kind4 kind) {
case CLAIM4_NAME: case CLAIM4_FORMER_NAME: struct slice name;
case CLAIM4_PREVIOUS: uint32_t delegation;
case CLAIM4_DELEGATED_NAME: delegated4 delegated;
case CLAIM4_DELEGATED_HANDLE: stateid4 stateid;
case CLAIM4_HANDLE: case CLAIM4_FORMER_HANDLE: void;
};
struct open4 { uint32_t seqid; uint32_t access; uint32_t deny; owner4 owner; create_how4 *create; claim4 claim; };
struct delegation4 { stateid4 stateid; bool recalled; ace4 needs_no_access; };
/* delegation: none (0), or one for reading (1). */
struct open4_res { stateid4 stateid; change4 change; uint32_t flags; struct bits set; delegation4 *delegation; };
struct close4 { uint32_t seqid; stateid4 stateid; };
struct confirm4 { stateid4 stateid; uint32_t seqid; };
struct downgrade4 { stateid4 stateid; uint32_t seqid; uint32_t access; uint32_t deny; };

struct new_locker4 { uint32_t open_seqid; stateid4 open; uint32_t seqid; owner4 owner; };
union locker4 switch (bool is_new) {
case TRUE: new_locker4 fresh;
case FALSE: confirm4 known;
};
struct lock4 { uint32_t type; bool reclaims; uint64_t offset; uint64_t bytes; locker4 locker; };
struct lockt4 { uint32_t type; uint64_t offset; uint64_t bytes; owner4 owner; };
struct locku4 { uint32_t type; uint32_t seqid; stateid4 stateid; uint64_t offset; uint64_t bytes; };
struct denied4 { uint64_t offset; uint64_t bytes; uint32_t type; owner4 owner; };
struct stateids4 { stateid4 all<1024>; };

/* ---- clients and sessions ---- */

struct netaddr4 { struct slice netid; struct slice addr; };
struct setclientid4 { uint64_t verifier; struct slice name; uint32_t program_number; netaddr4 callback; uint32_t ident; };
struct clientid4 { uint64_t client; uint64_t confirm; };

struct protected_ops4 { struct bits enforced; struct bits allowed; };
/* The secret of kind 2 is refused, which ends the compound. */
union protection4 switch (uint32_t kind) {
case 1: protected_ops4 ops;
default: void;
};
struct maker4 { struct slice domain; struct slice name; time4 date; };
struct exchange4 { uint64_t verifier; struct slice name; uint32_t flags; protection4 protection; };
struct exchange4_res {
    uint64_t client; uint32_t sequence; uint32_t flags; uint32_t protection;
    uint64_t owner_minor; struct slice owner_major; struct slice scope; maker4 *maker;
};
struct makers4 { maker4 *maker; };
struct channel4 {
    uint32_t padding; uint32_t request_bytes; uint32_t reply_bytes; uint32_t cached_bytes;
    uint32_t ops; uint32_t slots; uint32_t *rdma;
};
struct callback_gss4 { uint32_t service; struct slice ours; struct slice theirs; };
union callback_auth4 switch (uint32_t flavor) {
case 0: void;
case 1: onc_sys sys;
case 6: callback_gss4 gss;
};
struct callback4 { uint32_t program_number; callback_auth4 auths<8>; };
struct create_session4 {
    uint64_t client; uint32_t sequence; uint32_t flags; channel4 fore; channel4 back; callback4 callback;
};
/* Its 16 bytes are ours to choose. name: of its client in the roster. */
struct sessionid4 { uint64_t name; uint32_t gateway; uint32_t number; };
struct create_session4_res { sessionid4 session; uint32_t sequence; uint32_t flags; channel4 fore; channel4 back; };
struct bind4 { sessionid4 session; uint32_t direction; bool rdma; };
struct slot4 { sessionid4 session; uint32_t sequence; uint32_t slot; uint32_t highest; };
struct sequence4 { slot4 slot; bool cache; };
struct sequence4_res { slot4 slot; uint32_t target; uint32_t flags; };

/* ---- layouts ---- */

const LAYOUT4_FLEXIBLE = 4;
enum iomode4 { IOMODE4_READ = 1, IOMODE4_WRITE = 2, IOMODE4_ANY = 3 };
/* Its 16 bytes are ours to choose. */
struct deviceid4 { uint32_t host; uint32_t gateway; uint64_t zero; };
struct layoutget4 {
    bool signals; uint32_t type; uint32_t iomode; uint64_t offset; uint64_t bytes; uint64_t bytes_min;
    stateid4 stateid; uint32_t reply_bytes;
};
/* count segments follow. */
struct layoutget4_res { bool return_on_close; stateid4 stateid; uint32_t count; };
struct segment4 { uint64_t offset; uint64_t bytes; uint32_t iomode; uint32_t type; struct slice body; };
struct flexible4 {
    uint64_t stripe_bytes; uint32_t mirror_count; uint32_t server_count;
    deviceid4 device; uint32_t efficiency; stateid4 stateid; uint32_t handle_count; struct slice handle;
    struct slice user; struct slice group; uint32_t flags; uint32_t statistics_s;
};
struct getdevice4 { deviceid4 device; uint32_t type; uint32_t reply_bytes; struct bits notify; };
struct getdevice4_res { uint32_t type; struct slice body; struct bits notify; };
struct flexible_device4 {
    uint32_t addr_count; netaddr4 addr; uint32_t version_count;
    uint32_t nfs_version; uint32_t minor; uint32_t read_bytes; uint32_t write_bytes; bool coupled;
};
struct layoutcommit4 {
    uint64_t offset; uint64_t bytes; bool reclaims; stateid4 stateid; uint64_t *last_written;
    time4 *mtime; uint32_t type; struct slice body;
};
struct returned_file4 { uint64_t offset; uint64_t bytes; stateid4 stateid; struct slice body; };
union returned4 switch (uint32_t kind) {
case 1: returned_file4 file;
case 2: case 3: void;
};
struct layoutreturn4 { bool reclaims; uint32_t type; uint32_t iomode; returned4 what; };
struct layoutreturn4_res { stateid4 *stateid; };
struct device_error4 { deviceid4 device; uint32_t status; uint32_t op; };
struct layouterror4 { uint64_t offset; uint64_t bytes; stateid4 stateid; device_error4 errors<64>; };

/* ---- callbacks ---- */

enum callback_op4 { CB4_RECALL = 4, CB4_LAYOUTRECALL = 5, CB4_SEQUENCE = 11 };
struct cb_compound4 { struct slice tag; uint32_t minor; uint32_t ident; uint32_t count; struct encoded first; struct encoded second; };
struct cb_compound4_res { compound4_res head; op4_res first; };
struct cb_sequence4 { uint32_t op; sequence4 sequence; uint32_t referring_count; };
struct cb_recall4 { uint32_t op; stateid4 stateid; bool truncates; struct slice handle; };
struct cb_layoutrecall4 {
    uint32_t op; uint32_t type; uint32_t iomode; bool changed; uint32_t kind;
    struct slice handle; uint64_t offset; uint64_t bytes; stateid4 stateid;
};
