/* SPDX-License-Identifier: MIT */
/* ONC RPC (RFC 5531), RPCSEC_GSS (RFC 2203), the portmapper (RFC 1833), and calls between gateways.
 *
 * All .x files have what a gateway reads and writes, in names of ours. The code writes a reply's
 * status, so a type *_res is only what follows a success. slice, encoded and bits: see xdr.h. */

const ONC_VERSION = 2;
enum onc_kind { ONC_CALL = 0, ONC_REPLY = 1 };
enum onc_verdict { ONC_ACCEPTED = 0, ONC_DENIED = 1 };
enum onc_accept {
    ONC_SUCCESS = 0, ONC_NO_PROGRAM = 1, ONC_NO_VERSION = 2, ONC_NO_PROCEDURE = 3, ONC_GARBAGE = 4
};
enum onc_denial { ONC_MISMATCH = 0, ONC_AUTH_ERROR = 1 };
enum onc_auth_error {
    ONC_BAD_CRED = 1, ONC_BAD_VERIFIER = 3, ONC_TOO_WEAK = 5, ONC_GSS_CRED = 13, ONC_GSS_CONTEXT = 14
};
enum onc_flavor { ONC_NONE = 0, ONC_SYS = 1, ONC_GSS = 6, ONC_TLS = 7 };
enum onc_program {
    ONC_PORTMAP = 100000, ONC_NFS = 100003, ONC_MOUNT = 100005, ONC_NLM = 100021, ONC_NSM = 100024,
    ONC_TRUNK = 0x2cf50001
};

struct onc_auth { uint32_t flavor; struct slice body; };
/* A verifier follows, which RPCSEC_GSS makes from these bytes. */
struct onc_call {
    uint32_t xid; uint32_t kind; uint32_t rpc_version;
    uint32_t program_number; uint32_t program_version; uint32_t procedure;
    onc_auth cred;
};
struct onc_accepted { uint32_t xid; uint32_t kind; uint32_t verdict; onc_auth verifier; uint32_t status; };
struct onc_denied { uint32_t xid; uint32_t kind; uint32_t verdict; uint32_t denial; uint32_t why; };
struct onc_range { uint32_t low; uint32_t high; };
struct onc_sys { uint32_t stamp; struct slice machine; uint32_t uid; uint32_t gid; uint32_t groups<32>; };

enum sec_step { SEC_DATA = 0, SEC_INIT = 1, SEC_CONTINUE = 2, SEC_DESTROY = 3 };
enum sec_service { SEC_PLAIN = 1, SEC_INTEGRITY = 2, SEC_PRIVACY = 3 };
struct sec_cred { uint32_t sec_version; uint32_t step; uint32_t sequence; uint32_t service; struct slice handle; };
struct sec_init_res { struct slice handle; uint32_t major; uint32_t minor; uint32_t window; struct slice token; };
struct sec_signed { struct slice body; struct slice checksum; };

enum portmap_procedure { PORTMAP_SET = 1, PORTMAP_UNSET = 2, PORTMAP_GET = 3, PORTMAP_DUMP = 4 };
enum portmap_protocol { PORTMAP_TCP = 6, PORTMAP_UDP = 17 };
struct portmap_row { uint32_t program_number; uint32_t program_version; uint32_t protocol; uint32_t port; };
struct rpcbind_row { uint32_t program_number; uint32_t program_version; struct slice netid; struct slice addr; struct slice owner; };

struct trunk_envelope { uint64_t salt; uint64_t nonce; struct slice sealed; };
