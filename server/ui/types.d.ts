// The types of the web UI's scripts in page/. They are in a separate file so that browsers do not
// have to download them.

type Bytes = string;  // A binary string with one character per byte, as atob() returns it.
type Child = Node | string | false | 0 | null | undefined | Child[];
type Props = Record<string, string | boolean | undefined | (() => unknown)>;

/** The parsed URL fragment. Without `keys`, `key` or `rollouts`, it selects the Cluster tab. */
interface Place {
  keys?: Bytes;     // The prefix whose keys are listed.
  from?: Bytes;     // The first key of the current page.
  to?: Bytes;       // The end of the range, if the range is not a prefix.
  key?: Bytes;
  before?: string;  // The history shows only revisions before this one.
  rollouts?: Bytes;  // The prefix whose rollouts are shown, or empty for all staged prefixes.
}

/** Optional additions to the dialog that previews a rollback or an undo. */
interface PreviewOptions {
  intro?: Child;     // Shown above the result of the dry run.
  seen?: Int64;      // The revision at which `intro` was read. No later write is overwritten.
  consent?: string;  // The label of a checkbox that must be selected before anything is written.
  isRollback?: boolean;  // For a request that resumes, which does not tell.
}

/** One of the tabs. */
interface View {
  tab: 'Cluster' | 'Keys' | 'Rollouts';
  refresh(force: boolean): unknown;  // With `force`, it reloads everything, even a large prefix.
  render(): Child;
}

/** The keys that contain a text. With `more`, the search has stopped early. */
interface Matches extends Reply { keys: Bytes[], more: boolean }

/** A line of a diff: ' ', '-' or '+', and its text. */
type Line = [string, string];

// The JSON form of the messages in api/holdfast/*.proto and api/etcd/*.proto. Only the fields that
// the web UI uses are declared.
type Base64 = string;
type Int64 = string;

interface Reply { header: {member_id: Int64, revision: Int64, holdfast_rollout?: Int64} }
interface Scope { prefix: Base64, one_key?: boolean }

interface KeyValue {
  key: Base64, value?: Base64, create_revision: Int64, mod_revision: Int64, version: Int64,
  lease?: Int64,
  holdfast_expires?: Int64,
  holdfast_metadata?: Base64,
}
interface RangeReply extends Reply { kvs?: KeyValue[], more?: boolean, count?: Int64 }
interface TxnReply extends Reply {
  succeeded?: boolean, responses: {response_range: RangeReply}[],
}

interface Interval { begin?: Base64, end?: Base64 }
interface WhoAmI extends Reply {
  user?: string, auth_version?: Int64, readable?: {intervals?: Interval[]},
  writable?: {intervals?: Interval[]},
}

interface MemberState {
  version?: string, leader?: Int64, term?: Int64, revision?: Int64, age_ms?: Int64,
  store_bytes?: Int64, disk_free_bytes?: Int64, disk_total_bytes?: Int64, clock_ms?: Int64,
  fenced?: boolean, site?: string, round_trips?: {member_id: Int64, microseconds?: Int64}[],
  paused?: boolean,
}
interface Member {
  id: Int64, name?: string, client_urls?: string[], role?: string, state?: MemberState,
  silent_why?: string,
}
interface ClientGroup {
  name?: string, prefix?: Base64, link?: string, source?: string, refused_why?: string,
  refused_revision?: Int64, count: Int64, lowest_revision?: Int64, highest_revision?: Int64,
  peers?: string[], heard_ms_ago?: Int64, disk_failing?: Int64, ignores_accept?: boolean,
}
interface WriteGroup {
  state?: string, count: Int64, hold?: string, awaits_accept?: boolean, prefix?: Base64,
  why?: string,
}
interface Overview extends Reply {
  members?: Member[], alarms?: {memberID?: Int64, alarm?: string}[], clients?: ClientGroup[],
  critical_site?: string,
  diagnosis?: {
    summary?: {kind: string, text: string, advice: string, command?: string}[],
    outlook?: {survives: string, ended_by?: string, text: string}[], gaps?: string[],
    new_machines?: {starts: string, text: string}[],
  },
  clients_cut?: boolean, clients_denied?: boolean, limited?: boolean,
}

/** The metadata of a revision: who made the change, when and why. */
interface Note {
  kind?: string, at_ms?: Int64, from?: string, why?: string, user?: string, certificate?: string,
  revision?: Int64,
}
interface ChangedKey {
  key: Base64, deleted?: boolean, existed?: boolean, size?: Int64, size_before?: Int64,
}
interface Revision { revision: Int64, note?: Note, count: Int64, keys?: ChangedKey[] }
interface HistoryReply extends Reply {
  revisions?: Revision[], more?: boolean, compact_revision?: Int64,
}

/** The state of a key before or after a change. */
interface Side { value?: Base64, size?: Int64, lease?: Int64, expires?: Int64, metadata?: Base64 }
interface Difference { key: Base64, before?: Side, after?: Side }
interface Tally { added?: Int64, changed?: Int64, removed?: Int64, leased?: Int64 }
interface Diff { differences?: Difference[], tally?: Tally }

/** A rollback or an undo that is written in batches, and has not finished. */
interface Repair {
  prefix?: Base64, to_revision: Int64, undo?: boolean, keys_done?: Int64, why?: string,
  at_ms?: Int64, lost?: boolean,
}
interface Repairs extends Reply { repairs?: Repair[] }
interface RestoreRequest extends Scope { to?: {revision: Int64}, undo?: Int64, resume?: boolean }
interface KeyList { count?: Int64, keys?: {key: Base64, why: string, revision: Int64}[] }
interface Restored extends Reply, Diff {
  to_revision: Int64, to_note?: Note, revision?: Int64, unfinished?: Repair, parts?: Int64,
  changed_since?: Int64, conflicts?: {key: Base64, revision: Int64, note?: Note}[],
  skipped?: KeyList, revived?: KeyList, rollouts?: Int64[], warnings?: string[], refusal?: string,
}

interface Rule {
  prefix: Base64, steps: string, step_ms?: Int64, watch_ms?: Int64, give_up_ms?: Int64,
  tolerate?: number, propose_plain_writes?: boolean, services?: string[],
}
interface Rollout {
  id: Int64, prefix: Base64, state?: string, proposer?: string, from?: string, why?: string,
  proposed_ms?: Int64, keys?: Int64, bytes?: Int64, scope?: Base64, accept?: boolean,
  plain?: boolean, base_revision?: Int64, step?: number, committed_revision?: Int64,
  reverted_revision?: Int64, outcome?: string, changed_ms?: Int64, caveat?: string,
  evidence?: string, actions?: string[],
}
interface RolloutProgress {
  steps?: number, step?: string, mirrors?: Int64, unable?: Int64, serving?: Int64, failed?: Int64,
  silent?: Int64, left_ms?: Int64, waiting_for?: string, notes?: string[], on_trial?: string[],
  services?: {name: string, verdict: string, why?: string}[],
  awaits_approval?: boolean,
}
interface StagedPrefix { rule: Rule, rollouts?: Rollout[], progress?: RolloutProgress }
interface PrefixLimits {
  prefix: Base64; max_bytes?: Int64; max_keys?: Int64; max_value_bytes?: Int64;
  max_writes_per_second?: Int64; max_bytes_per_second?: Int64;
  max_delete_percent?: number; max_growth?: number;
}
interface LimitedPrefix { limits: PrefixLimits; bytes?: Int64; keys?: Int64; counting?: boolean }
interface RolloutStatus extends Reply { prefixes?: StagedPrefix[]; limited?: LimitedPrefix[] }
interface Steered extends Reply { rollout: Rollout, others?: Rollout[] }
interface SteerPlan { step?: number, effect?: string, warnings?: string[] }
