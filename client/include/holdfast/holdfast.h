/* Holdfast for C, and for every language that can call C.
 *
 * A service keeps a copy of its configuration in its own process and goes on reading it when the
 * store has lost its quorum, when every server is gone, and when the service itself restarts during
 * that; and it always knows how old what it reads is at most.
 *
 *   hf_client* client;
 *   hf_error* error = NULL;
 *   if (hf_open("{\"endpoints\": [\"10.0.0.1:2379\", \"10.0.0.2:2379\", \"10.0.0.3:2379\"],"
 *               " \"prefixes\": [{\"prefix\": \"/config/edge/\"}]}",
 *               NULL, &client, &error) != HF_OK) {
 *     fprintf(stderr, "%s\n", hf_error_text(error));
 *   }
 *   const hf_mirror* config = hf_mirror_of(client, hf_str("/config/edge/"));
 *   hf_read* read;
 *   if (hf_mirror_get(config, hf_str("/config/edge/limits"), &read, &error) == HF_OK) {
 *     if (hf_read_size(read) == 1) use(hf_read_entry(read, 0).value);
 *     hf_read_free(read);
 *   }
 *
 * What the parts mean is said in docs/use/c-and-python.md and docs/use/library.md; this header says
 * who owns what.
 *
 * Ownership   Every `T** out` gives an object that the caller frees with hf_T_free (hf_close for a
 *             client). Reads, snapshots, values and errors may be kept and freed after hf_close;
 *             an hf_live is freed before. A `const hf_mirror*` belongs to its client. Bytes that
 *             are handed out live as long as the object that they come from; bytes that are handed
 *             in are copied before the call returns. Free functions take NULL.
 * Errors      A function that can fail returns its code, and fills `*error` if `error` is not NULL;
 *             the caller frees that. After HF_OK `*error` is untouched, after anything else `*out`.
 * Threads     Everything may be called by any thread, and one object by several at once, except
 *             what frees it.
 * fork()      The child opens a client of its own if its parent had none open then; if it had,
 *             hf_open is HF_FAILED_PRECONDITION there, and calls of the parent's are HF_ABORTED.
 * Callbacks   Run on the client's own threads, one at a time unless said otherwise, must not block,
 *             and must not call hf_close or a function that says "waits". Their context must live
 *             until hf_close has returned. No exception and no longjmp may leave one.
 * Times       Milliseconds where they are given, nanoseconds where they are told.
 * ABI         What is here stays within one soname, whatever the version: structs keep their
 *             fields, enums their numbers; functions are only added.
 */
#ifndef HOLDFAST_HOLDFAST_H_
#define HOLDFAST_HOLDFAST_H_

#include <stddef.h>
#include <stdint.h>
#include <string.h>

#define HF_VERSION_MAJOR 1
#define HF_VERSION_MINOR 0
#define HF_VERSION_PATCH 99

#if defined(__GNUC__)
#define HF_API __attribute__((visibility("default")))
#else
#define HF_API
#endif

#ifdef __cplusplus
extern "C" {
#endif

/* --- bytes, codes, names --- */

/* Any bytes, NUL included. data may be NULL if size is 0. */
typedef struct hf_bytes {
  const char* data;
  size_t size;
} hf_bytes;

static inline hf_bytes hf_str(const char* text) {
  hf_bytes bytes = {text, strlen(text)};
  return bytes;
}

/* gRPC's numbers. */
typedef enum hf_code {
  HF_OK = 0,
  HF_CANCELLED = 1,         /* the client was closed before anything was sent */
  HF_UNKNOWN = 2,           /* a write was sent and got no definite answer */
  HF_INVALID_ARGUMENT = 3,  /* the call makes no sense; the text says what would */
  HF_DEADLINE_EXCEEDED = 4, /* nothing was sent in time; or what was waited for did not come */
  HF_NOT_FOUND = 5,         /* hf_live_open: there is no such key */
  HF_ALREADY_EXISTS = 6,
  HF_PERMISSION_DENIED = 7,
  HF_RESOURCE_EXHAUSTED = 8,  /* held back: hf_error_retry_after_ms; or a scan beyond its limit */
  HF_FAILED_PRECONDITION = 9, /* older than was asked for, or than the policy allows */
  HF_ABORTED = 10,            /* another process writes in this client's session; no effect */
  HF_OUT_OF_RANGE = 11,       /* a compaction overtook a scan: scan again */
  HF_UNIMPLEMENTED = 12,
  HF_INTERNAL = 13,
  HF_UNAVAILABLE = 14, /* no quorum, or no server: a write had no effect */
  HF_DATA_LOSS = 15,   /* nothing to serve: no store, no copy on disk, no defaults */
  HF_UNAUTHENTICATED = 16
} hf_code;

typedef enum hf_proof {
  HF_PROVEN = 0,       /* holds without comparing two machines' clocks */
  HF_ESTIMATED = 1,    /* rests on the wall clock: a copy from before a reboot */
  HF_PROOF_UNKNOWN = 2 /* the data may be arbitrarily old */
} hf_proof;

typedef enum hf_source {
  HF_LEADER = 0,
  HF_FOLLOWER = 1,
  HF_SOURCE_UNKNOWN = 2, /* the server does not say (plain etcd) */
  HF_MIRROR = 3,         /* this process's copy, fed by the store */
  HF_DISK = 4,           /* the copy that an earlier run left on disk */
  HF_DEFAULT = 5,        /* the defaults of the prefix */
  HF_OVERRIDE = 6        /* an operator's file */
} hf_source;

typedef enum hf_grade { HF_FRESH = 0, HF_STALE_ALLOWED = 1, HF_REDUCED = 2 } hf_grade;

typedef enum hf_link {
  HF_CONNECTING = 0,
  HF_LIVE = 1,
  HF_JEOPARDY = 2, /* no sign of life for 3 s */
  HF_STALE = 3,    /* for 10 s, or the connection broke */
  HF_EXPIRED = 4,  /* older than the policy allows */
  HF_RECOVERING = 5
} hf_link;

/* Never NULL, never freed. */
HF_API const char* hf_proof_name(hf_proof proof);
HF_API const char* hf_source_name(hf_source source);
HF_API const char* hf_grade_name(hf_grade grade);
HF_API const char* hf_link_name(hf_link link);
HF_API const char* hf_code_name(hf_code code);

/* Of the library that runs, such as "0.13.0"; HF_VERSION_* are those of this header. */
HF_API const char* hf_version(void);

/* Texts that are handed out as char*. */
HF_API void hf_string_free(char* text);

/* --- how old something is --- */

#define HF_UNKNOWN_AGE UINT64_MAX /* of max_age_ns */
#define HF_ANY_AGE UINT64_MAX     /* of an option in ms: however old, unknown too */

/* "The data shows every write that was acknowledged more than max_age_ns ago", at the instant of
 * the call that gave this. Ask again for a later one: it grows. */
typedef struct hf_freshness {
  uint64_t max_age_ns;
  uint64_t revision;  /* of the store, which the data shows exactly */
  int32_t proof;      /* hf_proof */
  int32_t source;     /* hf_source */
  int32_t grade;      /* hf_grade */
  int32_t superseded; /* not 0: a newer revision was seen and refused, or held back */
} hf_freshness;

/* --- errors --- */

typedef struct hf_error hf_error;

HF_API hf_code hf_error_code(const hf_error* error);
/* What happened, at which endpoints, and what to do. */
HF_API const char* hf_error_text(const hf_error* error);
/* Not 0: a write that may have taken effect, now or within seconds. Do not just issue it again:
 * hf_resolve. */
HF_API int hf_error_maybe_committed(const hf_error* error);
/* When a retry has a chance; -1: not told. Add jitter. */
HF_API int64_t hf_error_retry_after_ms(const hf_error* error);
/* Of a read that was refused for its age: not 0, and what a looser bound would have been given. */
HF_API int hf_error_best_available(const hf_error* error, hf_freshness* best);
HF_API void hf_error_free(hf_error* error);

/* --- the client --- */

typedef struct hf_client hf_client;
typedef struct hf_snapshot hf_snapshot;

/* A change of how a mirrored prefix stands to the store. Valid for the call. */
typedef struct hf_state_change {
  hf_bytes prefix;
  int32_t from; /* hf_link */
  int32_t to;
  uint64_t max_age_ns;
  int32_t proof;   /* hf_proof */
  int32_t code;    /* hf_code: why; HF_OK if there is nothing to say */
  const char* why; /* never NULL */
} hf_state_change;

/* A set of records that was not taken; the one before it is still served. Valid for the call. */
typedef struct hf_rejection {
  hf_bytes prefix;
  uint64_t revision;
  int32_t code;
  const char* why;
} hf_rejection;

/* Any of them may be NULL. */
typedef struct hf_observer {
  void* context;
  void (*on_state)(void* context, const hf_state_change* change);
  void (*on_rejected)(void* context, const hf_rejection* rejection);
  void (*on_last_good_written)(void* context, hf_bytes prefix, uint64_t revision);
  void (*on_disk_problem)(void* context, hf_bytes prefix, const char* why);
} hf_observer;

/* Judges a new set of records of one prefix before it is served: 0 takes it; anything else refuses
 * it, with a text of at most why_size bytes, NUL included. `before` is what is served now (empty at
 * first). Runs on a thread of the prefix's own; has 200 ms, or "validator_timeout". The snapshots
 * are valid for the call. */
typedef struct hf_validator {
  hf_bytes prefix; /* one of the configuration's */
  int (*validate)(void* context, const hf_snapshot* before, const hf_snapshot* after, char* why,
                  size_t why_size);
  void* context;
} hf_validator;

/* All zero: none of it. */
typedef struct hf_open_options {
  const hf_observer* observer;
  const hf_validator* validators;
  size_t validators_size;
} hf_open_options;

/* `config_json` is described in docs/use/c-and-python.md; `options` may be NULL. Waits for the
 * store as the cluster_wait and startup_wait of the mirrored prefixes allow. HF_INVALID_ARGUMENT:
 * the text names the field. HF_DATA_LOSS: a prefix has nothing to serve. HF_FAILED_PRECONDITION:
 * this process was forked while its parent had a client open. */
HF_API hf_code hf_open(const char* config_json, const hf_open_options* options, hf_client** out,
                       hf_error** error);
/* Ends what is outstanding and waits for the client's threads. */
HF_API void hf_close(hf_client* client);
/* The same, for a program that ends because it has failed: a rollout counts that like a crash. */
HF_API void hf_close_after_error(hf_client* client);
/* Call this before _exit(0) or exec(), which would count as a crash of the clients that are still
 * open. exit(0) needs no such call. It may wait up to 1 s for each client during a rollout, and it
 * closes their write sessions. */
HF_API void hf_prepare_exit(void);
/* Call this before an _exit() that reports a failure. Otherwise the client's write sessions stay in
 * the cluster until they expire. It waits up to 250 ms. A later write opens a new session. */
HF_API void hf_close_write_sessions(hf_client* client);
/* Makes exit(code) count like exit(0), in this process and in the children that it forks later. */
HF_API void hf_add_orderly_exit_code(int code);

/* These let a binding take a client through a fork(), as the Python module does. Disconnect all
 * clients while no call is in flight, pause them, and fork. The parent then undoes both in reverse
 * order, and its mirrors have kept their state. The child passes each client to hf_reopen. While a
 * client is disconnected, only its mirrors, live values, accounts and watches may be used. */
HF_API void hf_set_connected(hf_client* client, int is_connected);
HF_API void hf_set_paused(hf_client* client, int is_paused);
/* Cancels the calls that are in flight, so that the client can be disconnected. They fail with
 * HF_CANCELLED, or with an unknown outcome if they are writes that may have been sent. */
HF_API void hf_cancel_calls(hf_client* client);
/* Declares that a child is left with this inherited client, which gets no updates. Its fail-closed
 * reads and account checks then fail once the data is 5 s old, and their errors include `why`. */
HF_API void hf_mark_frozen(hf_client* client, const char* why);
/* Declares that this process only forks the workers that use the data. Its own reads and callbacks
 * then do not count as a trial of a staged change. */
HF_API void hf_mark_supervisor(hf_client* client);
/* A binding can also replace the parent's client.
 *
 * hf_retire ends the client as hf_close does, so that a child can open its own. But until hf_close,
 * hf_mirror_of works, and the mirrors, live values and accounts can be read, also meanwhile and in
 * a child. They get no more updates. No other call on the client may be under way or follow.
 * With `after_error`, it ends as by hf_close_after_error. */
HF_API void hf_retire(hf_client* client, int after_error);
/* As hf_open, but the mirrors go on from what those of `retired` have served, if the disk cache is
 * older or missing. */
HF_API hf_code hf_reopen(const hf_client* retired, const char* config_json,
                         const hf_open_options* options, hf_client** out, hf_error** error);
/* For a second after the start, hf_live_open can fall back on the cached data. This ends that. */
HF_API void hf_end_startup(hf_client* client);
/* Clients without an observer log their problems to standard error. This sends the lines of all
 * clients to `fd` instead, which must stay open, or drops them if it is negative. */
HF_API void hf_set_log_fd(int fd);
/* For a binding whose callbacks wait for an interpreter's lock. From now on, the time limit of the
 * validators and parsers in this process counts only their processor time. One that keeps waiting
 * fails 5 s after its limit. */
HF_API void hf_count_processor_time(void);
/* For an interpreter inside a program that forks in C. Before each fork() of this process,
 * `applies` is called. If it does not return 0, `lock` and `before` follow, and after the fork
 * `in_parent` or `in_child`, and `unlock` with the result of `lock`. Only the first call has an
 * effect. */
typedef struct hf_fork_handlers {
  int (*applies)(void);
  int (*lock)(void);
  void (*before)(void);
  void (*in_parent)(void);
  void (*in_child)(void);
  void (*unlock)(int);
} hf_fork_handlers;
HF_API void hf_around_each_fork(const hf_fork_handlers* handlers);

/* Of the mirrored prefix that the key lies in. */
HF_API hf_link hf_state(const hf_client* client, hf_bytes key_or_prefix);
/* What the client knows of itself: for people, and as figures in Prometheus' format. */
HF_API char* hf_dump(const hf_client* client);
HF_API char* hf_metrics(const hf_client* client);

/* --- reads --- */

typedef struct hf_entry {
  hf_bytes key;
  hf_bytes value;
  uint64_t create_revision;
  uint64_t mod_revision;
  uint64_t version;
  int64_t lease;
} hf_entry;

/* What a key has beside its value: docs/use/expiry.md. */
typedef struct hf_attributes {
  int64_t expires; /* in Unix seconds; 0: never */
  hf_bytes metadata;
} hf_attributes;

/* The records that a read found, by key, and how old they are. */
typedef struct hf_read hf_read;
HF_API size_t hf_read_size(const hf_read* read);
/* REQUIRES: index < hf_read_size(read). */
HF_API hf_entry hf_read_entry(const hf_read* read, size_t index);
HF_API hf_attributes hf_read_attributes(const hf_read* read, size_t index);
/* As of now: it grows while the read is kept. */
HF_API hf_freshness hf_read_freshness(const hf_read* read);
/* Not 0: it includes a proposed change that the mirror is trying (docs/run/rollouts.md). */
HF_API int hf_read_is_trial(const hf_read* read);
HF_API void hf_read_free(hf_read* read);

typedef enum hf_level {
  HF_LINEARIZABLE = 0, /* shows every write acknowledged before; needs a quorum */
  HF_BOUNDED = 1,      /* any member's answer of at most max_age_ms, proven */
  HF_AT_LEAST = 2,     /* shows the write that gave `token` */
  HF_LOCAL = 3         /* this process's copy alone: the network is never used */
} hf_level;

/* All zero: linearizable, default deadline. */
typedef struct hf_read_options {
  hf_level level;
  uint64_t max_age_ms;  /* of HF_BOUNDED */
  const char* token;    /* of HF_AT_LEAST */
  uint64_t or_stale_ms; /* if the above cannot be had: an answer of at most this age; 0: an error */
  uint64_t deadline_ms; /* of the whole call; 0: 5 s */
  uint64_t max_entries; /* of a scan; 0: 100,000 */
} hf_read_options;

/* From the store; `options` may be NULL. Both wait. A key that does not exist: HF_OK, size 0. */
HF_API hf_code hf_get(hf_client* client, hf_bytes key, const hf_read_options* options,
                      hf_read** out, hf_error** error);
HF_API hf_code hf_scan(hf_client* client, hf_bytes prefix, const hf_read_options* options,
                       hf_read** out, hf_error** error);

/* --- writes --- */

#define HF_TOKEN_SIZE 64

typedef struct hf_write_result {
  uint64_t revision;
  int64_t deleted; /* of a delete: keys that existed */
  int32_t attempts;
  int32_t applied;      /* 0: hf_put_if found another revision, and did nothing */
  int32_t deduplicated; /* not 0: an earlier try of this write had taken effect, unheard */
  int32_t reserved;
  char token[HF_TOKEN_SIZE]; /* for HF_AT_LEAST, also of another process; ends with NUL */
} hf_write_result;

/* All wait, for at most deadline_ms (0: 5 s). `result` may be NULL. They take effect once, or say
 * by hf_error_maybe_committed that it is not known whether they did. */
HF_API hf_code hf_put(hf_client* client, hf_bytes key, hf_bytes value, uint64_t deadline_ms,
                      hf_write_result* result, hf_error** error);
HF_API hf_code hf_delete(hf_client* client, hf_bytes key, uint64_t deadline_ms,
                         hf_write_result* result, hf_error** error);
HF_API hf_code hf_delete_prefix(hf_client* client, hf_bytes prefix, uint64_t deadline_ms,
                                hf_write_result* result, hf_error** error);
/* Only if the key was last written at `mod_revision`; 0: if it does not exist. HF_OK either way:
 * result->applied says which. */
HF_API hf_code hf_put_if(hf_client* client, hf_bytes key, hf_bytes value, uint64_t mod_revision,
                         uint64_t deadline_ms, hf_write_result* result, hf_error** error);

/* All zero: as hf_put. */
typedef struct hf_put_options {
  uint64_t ttl_ms;   /* by the cluster's clock, rounded up to seconds */
  int64_t expires;   /* in Unix seconds; not together with ttl_ms */
  hf_bytes metadata; /* at most 1,024 bytes */
  uint64_t deadline_ms;
  const uint64_t* if_mod_revision; /* not NULL: as hf_put_if */
} hf_put_options;

/* A put with an expiry or metadata. HF_FAILED_PRECONDITION if the store does not support them. */
HF_API hf_code hf_put_with(hf_client* client, hf_bytes key, hf_bytes value,
                           const hf_put_options* options, hf_write_result* result,
                           hf_error** error);

/* Asks again for the outcome of the write that ended in this error: it can not take effect twice.
 * HF_FAILED_PRECONDITION if that can no longer be asked. */
HF_API hf_code hf_resolve(hf_client* client, const hf_error* maybe_committed, uint64_t deadline_ms,
                          hf_write_result* result, hf_error** error);

/* --- transactions: compare, then one of two lists of operations, all in one revision --- */

/* A key that does not exist has version, revisions and lease 0, and every compare of its value is
 * false. */
typedef enum hf_target {
  HF_VALUE = 0,
  HF_VERSION = 1,
  HF_CREATE_REVISION = 2,
  HF_MOD_REVISION = 3,
  HF_LEASE = 4
} hf_target;
typedef enum hf_relation {
  HF_EQUAL = 0,
  HF_NOT_EQUAL = 1,
  HF_GREATER = 2,
  HF_LESS = 3
} hf_relation;

typedef struct hf_compare {
  int32_t target;   /* hf_target */
  int32_t relation; /* hf_relation */
  hf_bytes key;
  hf_bytes value; /* of HF_VALUE */
  int64_t number; /* of the others */
} hf_compare;

typedef enum hf_op_kind {
  HF_OP_PUT = 0,
  HF_OP_DELETE = 1,
  HF_OP_DELETE_PREFIX = 2,
  HF_OP_GET = 3,
  HF_OP_SCAN = 4 /* the first 10,000 keys of a prefix */
} hf_op_kind;

typedef struct hf_op {
  int32_t kind; /* hf_op_kind */
  hf_bytes key;
  /* The rest is of HF_OP_PUT, as in hf_put_options. */
  hf_bytes value;
  hf_bytes metadata;
  uint64_t ttl_ms;
  int64_t expires;
} hf_op;

/* By default, the store takes at most 128 compares, and 128 operations in each list. */
typedef struct hf_txn {
  const hf_compare* compares;
  size_t compares_size;
  const hf_op* then_ops; /* if all compares hold */
  size_t then_size;
  const hf_op* else_ops;
  size_t else_size;
  const char* why; /* the reason, for the history; may be NULL */
  uint64_t deadline_ms;
} hf_txn;

typedef struct hf_op_result {
  hf_read* read;   /* never NULL, and empty for a write; the caller frees it */
  int64_t deleted; /* of a delete: keys that existed */
  int64_t count;   /* of a scan: all keys of the prefix, which may be more than were read */
} hf_op_result;

/* It waits, and takes effect once, like the writes above. result->applied says whether the compares
 * held. `op_results` has room for the longer list, and is filled for the list that ran. `rollout`
 * is not 0 if a staged prefix has made the write a proposal. All three may be NULL. */
HF_API hf_code hf_commit(hf_client* client, const hf_txn* txn, hf_write_result* result,
                         hf_op_result* op_results, uint64_t* rollout, hf_error** error);

/* --- staged prefixes: docs/run/rollouts.md --- */

typedef enum hf_change_kind { HF_PUT = 0, HF_DELETE = 1, HF_DELETE_PREFIX = 2 } hf_change_kind;

typedef struct hf_change {
  int32_t kind; /* hf_change_kind */
  hf_bytes key;
  hf_bytes value; /* of HF_PUT */
} hf_change;

/* Proposes changes under one staged prefix, and gives the id of their rollout without waiting for
 * it. A later change of a key replaces an earlier one. `why` may be NULL. `accept` not 0: the
 * guards of mirrors let it pass. It waits, and is safe to repeat after an unknown outcome. */
HF_API hf_code hf_propose(hf_client* client, const hf_change* changes, size_t size, const char* why,
                          int accept, uint64_t deadline_ms, uint64_t* rollout, hf_error** error);
/* The same with flags. HF_PROPOSE_RETRY tries a change even if the same one has failed before. */
#define HF_PROPOSE_ACCEPT 1u
#define HF_PROPOSE_RETRY 2u
HF_API hf_code hf_propose_with(hf_client* client, const hf_change* changes, size_t size,
                               const char* why, unsigned flags, uint64_t deadline_ms,
                               uint64_t* rollout, hf_error** error);
/* Writes the changes at once, in one transaction, even under a staged prefix. `why` is required. It
 * waits. */
HF_API hf_code hf_push(hf_client* client, const hf_change* changes, size_t size, const char* why,
                       uint64_t deadline_ms, hf_write_result* result, hf_error** error);
/* Writes the changes in one transaction that passes the guards of `holdfastctl rule set`. `why`
 * may be NULL. It waits. */
HF_API hf_code hf_write_accepted(hf_client* client, const hf_change* changes, size_t size,
                                 const char* why, uint64_t deadline_ms, hf_write_result* result,
                                 hf_error** error);

/* --- mirrors: reads from this process's memory, store up or down --- */

typedef struct hf_mirror hf_mirror;

/* The copy of the mirrored prefix that the key lies in; NULL: there is none. (With NULL, what
 * returns a code below returns HF_FAILED_PRECONDITION; the rest must not be called.) */
HF_API const hf_mirror* hf_mirror_of(const hf_client* client, hf_bytes key_or_prefix);
/* The mirrors in the order of their prefixes, and NULL after the last. */
HF_API const hf_mirror* hf_mirror_at(const hf_client* client, size_t index);
HF_API hf_bytes hf_mirror_prefix(const hf_mirror* mirror);

/* Both apply the prefix's policy to the age that the data has now, and never wait.
 * HF_FAILED_PRECONDITION: older than it allows; hf_error_best_available. */
HF_API hf_code hf_mirror_get(const hf_mirror* mirror, hf_bytes key, hf_read** out,
                             hf_error** error);
HF_API hf_code hf_mirror_scan(const hf_mirror* mirror, hf_bytes prefix, hf_read** out,
                              hf_error** error);
/* The same without copying: `visit` is given the record, or NULL if there is none, on this thread,
 * before this returns. It must be short and call nothing of this library. `fresh` may be NULL. */
HF_API hf_code hf_mirror_visit(const hf_mirror* mirror, hf_bytes key,
                               void (*visit)(void* context, const hf_entry* entry), void* context,
                               hf_freshness* fresh, hf_error** error);

/* All records at one revision, for several reads that must fit together; costs no copy. While it is
 * kept, so are its records that were replaced since: one per request, not one per process. */
HF_API hf_code hf_mirror_snapshot(const hf_mirror* mirror, hf_snapshot** out, hf_error** error);
HF_API size_t hf_snapshot_size(const hf_snapshot* snapshot);
HF_API size_t hf_snapshot_bytes(const hf_snapshot* snapshot);
HF_API uint64_t hf_snapshot_revision(const hf_snapshot* snapshot);
/* As of now. Of a validator's snapshots: of unknown age. */
HF_API hf_freshness hf_snapshot_freshness(const hf_snapshot* snapshot);
/* Not 0: found. The bytes live as long as the snapshot. */
HF_API int hf_snapshot_find(const hf_snapshot* snapshot, hf_bytes key, hf_entry* entry);
/* All zero if there is no such key. */
HF_API hf_attributes hf_snapshot_attributes(const hf_snapshot* snapshot, hf_bytes key);
/* By key; until `visit` returns 0. */
HF_API void hf_snapshot_scan(const hf_snapshot* snapshot, hf_bytes prefix,
                             int (*visit)(void* context, const hf_entry* entry), void* context);
/* Copies whole records in key order, from the first key that is not below `from`, until there are
 * `max_entries` or about a mebibyte. `sizes` has room for twice as many numbers, and gets the size
 * of each key and of its value. They follow each other in `*bytes`, which the caller frees
 * (hf_string_free). Without `with_values`, all values are empty. Returns the number of records. */
HF_API size_t hf_snapshot_page(const hf_snapshot* snapshot, hf_bytes from, int with_values,
                               size_t max_entries, size_t* sizes, char** bytes);
/* The same records, without a copy of them. The caller frees it, and may keep it after a callback.
 */
HF_API hf_snapshot* hf_snapshot_share(const hf_snapshot* snapshot);
HF_API void hf_snapshot_free(hf_snapshot* snapshot);

/* Both wait, until the data is proven to be at most so old, or shows the token's write.
 * HF_DEADLINE_EXCEEDED after timeout_ms. */
HF_API hf_code hf_mirror_wait_fresh(const hf_mirror* mirror, uint64_t max_age_ms,
                                    uint64_t timeout_ms, hf_error** error);
HF_API hf_code hf_mirror_wait_for(const hf_mirror* mirror, const char* token, uint64_t timeout_ms,
                                  hf_error** error);

/* The data at `revision`, or what is served now if it is newer, has proven good. */
HF_API void hf_mirror_mark_good(const hf_mirror* mirror, uint64_t revision);
/* Somebody has looked: what a guard (mass deletion, growth) refused up to `revision` is to be
 * served. */
HF_API void hf_mirror_mark_accepted(const hf_mirror* mirror, uint64_t revision);

/* The data that is served now harms this service: see Mirror::MarkBad. `why` may be NULL. */
HF_API void hf_mirror_mark_bad(const hf_mirror* mirror, const char* why);
/* As Mirror::ReportHealth. `failure` is NULL after a success. */
HF_API void hf_mirror_report_health(const hf_mirror* mirror, const char* failure);
/* As Mirror::Heartbeat. 0 ends the heartbeats. */
HF_API void hf_mirror_heartbeat(const hf_mirror* mirror, uint64_t next_within_ms);
/* The rollout whose change the mirror is trying; 0: none. */
HF_API uint64_t hf_mirror_trial(const hf_mirror* mirror);

typedef struct hf_mirror_status {
  hf_freshness fresh;
  uint64_t records;
  uint64_t bytes;
  uint64_t refused_revision; /* the newest one seen and refused; 0: none is held back */
  uint64_t updates;          /* sets taken, ever */
  uint64_t rejections;       /* sets refused, ever */
  uint64_t loads;            /* whole copies fetched, ever */
  uint64_t resumes;          /* reconnects that went on where they were, ever */
  int32_t link;              /* hf_link */
  int32_t overridden;        /* not 0: an operator's file is in force */
} hf_mirror_status;

HF_API void hf_mirror_get_status(const hf_mirror* mirror, hf_mirror_status* status);
/* Why refused_revision is; "" if none is. The caller frees it (hf_string_free). */
HF_API char* hf_mirror_refused_why(const hf_mirror* mirror);
/* Why the store does not give this client the prefix; "" if it does. The caller frees it. */
HF_API char* hf_mirror_denied_why(const hf_mirror* mirror);
/* Not 0: its copies were removed for that ("forget_when_denied"), and nothing has come since. */
HF_API int hf_mirror_forgotten(const hf_mirror* mirror);

/* --- watches: what changes in a mirror, for an event loop --- */

/* It may be kept and freed after hf_close, and then gets no more changes. */
typedef struct hf_watch hf_watch;

/* Follows the keys that begin with `prefix`, whatever their age. HF_FAILED_PRECONDITION: they are
 * not under a mirrored prefix. */
HF_API hf_code hf_watch_open(hf_client* client, hf_bytes prefix, hf_watch** out, hf_error** error);
/* For poll(): it is readable while hf_watch_take has something. Do not read or close it. */
HF_API int hf_watch_fd(const hf_watch* watch);
/* Never waits. 0: there is nothing new. Otherwise the keys whose value, expiry or metadata differs
 * from the last take: `before` has their records of then, and `after` those of `revision`. So a new
 * key is only in `after`, and a deleted one only in `before`. The first take has all keys. Both
 * reads may be empty, have no age, and are freed by the caller. */
HF_API int hf_watch_take(hf_watch* watch, hf_read** before, hf_read** after, uint64_t* revision);
/* Continues a watch of a retired client on another one with the same prefixes, so that the next
 * take has what differs between the two. In a forked child, the watch gets a new descriptor, and
 * must not be used before this call. No other call on the watch may be under way. */
HF_API hf_code hf_watch_move(hf_watch* watch, hf_client* client, hf_error** error);
HF_API void hf_watch_free(hf_watch* watch);

/* --- live values: one key, always there --- */

typedef struct hf_live hf_live;
/* A counted reference to one value: it stays as it is while newer ones come. */
typedef struct hf_value hf_value;

/* Follows a key of a mirrored prefix. `check`, if not NULL, judges each new value: anything but 0
 * refuses the set that holds it, with a text; the value before it stays. It runs on a thread of the
 * prefix's own, now and until hf_close. While the key is absent, the last valid value stays, which
 * the disk cache has too. HF_NOT_FOUND: there is neither the key nor such a value. */
HF_API hf_code hf_live_open(hf_client* client, hf_bytes key,
                            int (*check)(void* context, hf_bytes value, char* why, size_t why_size),
                            void* context, hf_live** out, hf_error** error);
/* As hf_live_open, but whenever the key is absent, the value is a copy of `default_value`, which is
 * not passed to `check`. It also starts with that if no valid value is known. Under a fail-closed
 * policy, the key must still exist. Since 1.0.0. */
HF_API hf_code hf_live_open_with_default(hf_client* client, hf_bytes key, hf_bytes default_value,
                                         int (*check)(void* context, hf_bytes value, char* why,
                                                      size_t why_size),
                                         void* context, hf_live** out, hf_error** error);
/* What hf_live_get gives, or the last value if that fails. No lock, no wait, never NULL.
 * REQUIRES: the policy is not fail-closed. There it ends the process, because it cannot fail. */
HF_API hf_value* hf_live_value(const hf_live* live);
/* The value, if the prefix's policy allows it now. */
HF_API hf_code hf_live_get(const hf_live* live, hf_value** out, hf_error** error);
/* The same, with the age that this very value has as of now. `fresh` may be NULL. */
HF_API hf_code hf_live_read(const hf_live* live, hf_value** out, hf_freshness* fresh,
                            hf_error** error);
/* Of what hf_live_value gives; unknown once the key is gone. */
HF_API hf_freshness hf_live_freshness(const hf_live* live);
/* `changed` runs after each new value. */
HF_API void hf_live_on_change(const hf_live* live, void (*changed)(void* context, hf_bytes value),
                              void* context);
/* REQUIRES: the client is open. */
HF_API void hf_live_free(hf_live* live);

HF_API hf_bytes hf_value_bytes(const hf_value* value);
/* Returns 1 for the `default_value` of hf_live_open_with_default, and otherwise 0. Since 1.0.0. */
HF_API int hf_value_is_default(const hf_value* value);
HF_API void hf_value_free(hf_value* value);

/* --- the service's own users: docs/use/accounts.md --- */

typedef struct hf_accounts hf_accounts;
/* Who has passed a check, and what he may do as of that check. May be kept after hf_close. */
typedef struct hf_identity hf_identity;

/* Right after hf_open, on a prefix of its configuration. `signing_prefix` of size 0:
 * "/accounts-signing/" for "/accounts/", if that is mirrored. */
HF_API hf_code hf_accounts_open(hf_client* client, hf_bytes prefix, hf_bytes signing_prefix,
                                hf_accounts** out, hf_error** error);
/* The one call on it that may follow hf_close. */
HF_API void hf_accounts_free(hf_accounts* accounts);

/* Only HF_OK lets somebody in. A password takes some 50 ms. A check that succeeds never waits for
 * the network, and a refusal waits for at most one round trip (holdfast/accounts.h). */
HF_API hf_code hf_accounts_check_password(const hf_accounts* accounts, hf_bytes name,
                                          hf_bytes password, hf_identity** out, hf_error** error);
HF_API hf_code hf_accounts_check_api_key(const hf_accounts* accounts, hf_bytes key,
                                         hf_identity** out, hf_error** error);
HF_API hf_code hf_accounts_check_session(const hf_accounts* accounts, hf_bytes token,
                                         hf_identity** out, hf_error** error);
/* `scopes`: NULL for all of `who`, or those to keep, with NULL behind the last. The token is freed
 * with hf_string_free. */
HF_API hf_code hf_accounts_issue_session(const hf_accounts* accounts, const hf_identity* who,
                                         uint64_t life_ms, const char* const* scopes, char** token,
                                         hf_error** error);
/* The "hash" of a user's record, freed with hf_string_free. `cost`: 4 to 16, or 0 for 10. */
HF_API hf_code hf_hash_password(hf_bytes password, int cost, char** hash, hf_error** error);

/* The writes are those of the class Accounts, and holdfast/accounts.h has their errors. A list of
 * scopes ends with NULL, and a list of fields with a field whose name is NULL. Any list, any string
 * and any pointer to options may be NULL for the default. */
typedef struct hf_account_write_options {
  uint64_t deadline_ms; /* 0 selects the default. */
  const char* why;
  int cost; /* The bcrypt cost of a new password: 4 to 16, or 0 for 10. */
} hf_account_write_options;

typedef struct hf_field {
  const char* name;
  const char* value; /* NULL means that the user has no such field. */
} hf_field;

typedef struct hf_user_options {
  const char* const* scopes;
  const char* const* fresh_scopes;
  const hf_field* fields;
  const char* note;
  int no_password; /* Not 0: the user logs in only with API keys, and the password is empty. */
} hf_user_options;

typedef struct hf_api_key_options {
  const char* const* scopes; /* NULL selects the user's scopes, without the fresh scopes. */
  uint64_t life_ms;          /* 0 means that it never expires. */
  const char* note;
} hf_api_key_options;

HF_API hf_code hf_accounts_add_user(const hf_accounts* accounts, hf_bytes name, hf_bytes password,
                                    const hf_user_options* user,
                                    const hf_account_write_options* options, hf_error** error);
HF_API hf_code hf_accounts_change_password(const hf_accounts* accounts, hf_bytes name,
                                           hf_bytes old_password, hf_bytes new_password,
                                           const hf_account_write_options* options,
                                           hf_error** error);
HF_API hf_code hf_accounts_reset_password(const hf_accounts* accounts, hf_bytes name,
                                          hf_bytes new_password,
                                          const hf_account_write_options* options,
                                          hf_error** error);
/* A list that is NULL stays as it is. */
HF_API hf_code hf_accounts_set_scopes(const hf_accounts* accounts, hf_bytes name,
                                      const char* const* scopes, const char* const* fresh_scopes,
                                      const hf_account_write_options* options, hf_error** error);
/* The fields that are not listed stay as they are. */
HF_API hf_code hf_accounts_set_fields(const hf_accounts* accounts, hf_bytes name,
                                      const hf_field* fields,
                                      const hf_account_write_options* options, hf_error** error);
HF_API hf_code hf_accounts_disable_user(const hf_accounts* accounts, hf_bytes name,
                                        const hf_account_write_options* options, hf_error** error);
HF_API hf_code hf_accounts_enable_user(const hf_accounts* accounts, hf_bytes name,
                                       const hf_account_write_options* options, hf_error** error);
HF_API hf_code hf_accounts_end_sessions(const hf_accounts* accounts, hf_bytes name,
                                        const hf_account_write_options* options, hf_error** error);
HF_API hf_code hf_accounts_remove_user(const hf_accounts* accounts, hf_bytes name,
                                       const hf_account_write_options* options, hf_error** error);
/* `text` receives "ID.SECRET", which is freed with hf_string_free. */
HF_API hf_code hf_accounts_create_api_key(const hf_accounts* accounts, hf_bytes name,
                                          const hf_api_key_options* key,
                                          const hf_account_write_options* options, char** text,
                                          hf_error** error);
HF_API hf_code hf_accounts_remove_api_key(const hf_accounts* accounts, hf_bytes name, hf_bytes id,
                                          const hf_account_write_options* options,
                                          hf_error** error);

HF_API const char* hf_identity_name(const hf_identity* who);
HF_API int hf_identity_has(const hf_identity* who, hf_bytes scope);
/* NULL behind the last. Withheld: he would have it if the data were younger. */
HF_API const char* hf_identity_scope(const hf_identity* who, size_t index);
HF_API const char* hf_identity_withheld_scope(const hf_identity* who, size_t index);
/* Returns the value of one of the service's own fields, or NULL if the user lacks it. */
HF_API const char* hf_identity_field(const hf_identity* who, hf_bytes name);
/* Returns their names in order, and NULL behind the last. */
HF_API const char* hf_identity_field_name(const hf_identity* who, size_t index);
/* Unix seconds; INT64_MAX: never. */
HF_API int64_t hf_identity_expires(const hf_identity* who);
HF_API hf_freshness hf_identity_freshness(const hf_identity* who);
/* 0: the kernel does not vouch for the clock that the expiry was compared with. */
HF_API int hf_identity_clock_synchronized(const hf_identity* who);
HF_API void hf_identity_free(hf_identity* who);

/* --- for bindings in which every call is costly --- */

#define HF_REPLY_BYTES 2032
#define HF_NO_REPLY SIZE_MAX

/* What a caller needs most often from a result. The result itself has the rest. */
typedef struct hf_reply {
  hf_error* error; /* Set only if the call returns NULL. The caller frees it. */
  size_t size;     /* `bytes` is set only if this is at most HF_REPLY_BYTES. */
  char bytes[HF_REPLY_BYTES];
} hf_reply;

/* As hf_mirror_get. The reply is the value, or has the size HF_NO_REPLY if there is no such key. */
HF_API hf_read* hf_mirror_get_reply(const hf_mirror* mirror, const char* key, size_t key_size,
                                    hf_reply* reply);
/* As hf_accounts_check_api_key. The reply is the name, and then each scope after a zero byte. */
HF_API hf_identity* hf_accounts_check_api_key_reply(const hf_accounts* accounts, const char* key,
                                                    size_t key_size, hf_reply* reply);

#ifdef __cplusplus
} /* extern "C" */
#endif

#endif /* HOLDFAST_HOLDFAST_H_ */
