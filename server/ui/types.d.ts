// The types of page/*.js. They stand here so that the page does not carry them.

type Bytes = string;  // one character a byte, as atob() gives them
type Child = Node | string | false | 0 | null | undefined | Child[];
type Props = Record<string, string | boolean | undefined | (() => unknown)>;

/** What the address says behind its #. Without `keys`, `key` or `rollouts`, it is the cluster. */
interface Place {
  keys?: Bytes;     // a prefix
  from?: Bytes;     // the first key of the page
  to?: Bytes;       // the end of a range that is no prefix
  key?: Bytes;
  before?: string;  // the history below this revision
  rollouts?: Bytes;  // a prefix; empty: all staged prefixes
}

/** What a preview adds to the dry run that it shows. */
interface PreviewOptions {
  intro?: Child;     // shown above the plan
  seen?: Int64;      // the revision at which `intro` was read: no later write is overwritten
  consent?: string;  // the label of a box that must be ticked before anything is written
}

/** A button that steers a rollout. */
interface Order {
  label: string;
  action: 'HALT' | 'NEXT' | 'PUSH' | 'CONFIRM';
  effect: Child;  // shown before it is confirmed
}

/** A line of a diff: ' ', '-' or '+', and its text. */
type Line = [string, string];

// The JSON of api/holdfast/*.proto and api/etcd/*.proto, as far as the page reads it.
type Base64 = string;
type Int64 = string;

interface Answer { header: {member_id: Int64, revision: Int64} }
interface Scope { prefix: Base64, one_key?: boolean }

interface KeyValue {
  key: Base64, value?: Base64, create_revision: Int64, mod_revision: Int64, version: Int64,
  lease?: Int64,
  holdfast_expires?: Int64,
  holdfast_metadata?: Base64,
}
interface RangeAnswer extends Answer { kvs?: KeyValue[], more?: boolean, count?: Int64 }
interface TxnAnswer extends Answer {
  succeeded?: boolean, responses: {response_range: RangeAnswer}[],
}

interface Interval { begin?: Base64, end?: Base64 }
interface WhoAmI extends Answer { user?: string, readable?: {intervals?: Interval[]} }

interface MemberState {
  version?: string, leader?: Int64, term?: Int64, revision?: Int64, age_ms?: Int64,
  store_bytes?: Int64, disk_free_bytes?: Int64, disk_total_bytes?: Int64, clock_ms?: Int64,
  fenced?: boolean, site?: string, round_trips?: {member_id: Int64, microseconds?: Int64}[],
}
interface Member {
  id: Int64, name?: string, client_urls?: string[], role?: string, state?: MemberState,
  silent_why?: string,
}
interface ClientGroup {
  name?: string, prefix?: Base64, link?: string, source?: string, refused_why?: string,
  refused_revision?: Int64, count: Int64, lowest_revision?: Int64, highest_revision?: Int64,
  peers?: string[], heard_ms_ago?: Int64,
}
interface Overview extends Answer {
  members?: Member[], alarms?: {memberID?: Int64, alarm?: string}[], clients?: ClientGroup[],
  critical_site?: string,
  clients_cut?: boolean, clients_denied?: boolean,
}

interface Note {
  kind?: string, at_ms?: Int64, from?: string, why?: string, user?: string, certificate?: string,
  revision?: Int64,
}
interface ChangedKey {
  key: Base64, deleted?: boolean, existed?: boolean, size?: Int64, size_before?: Int64,
}
interface Revision { revision: Int64, note?: Note, count: Int64, keys?: ChangedKey[] }
interface HistoryAnswer extends Answer {
  revisions?: Revision[], more?: boolean, compact_revision?: Int64,
}

interface Side { value?: Base64, size?: Int64, lease?: Int64, expires?: Int64, metadata?: Base64 }
interface Difference { key: Base64, before?: Side, after?: Side }
interface Tally { added?: Int64, changed?: Int64, removed?: Int64, leased?: Int64 }
interface Diff { differences?: Difference[], tally?: Tally }

interface Repair {
  prefix?: Base64, to_revision: Int64, undo?: boolean, keys_done?: Int64, why?: string,
  at_ms?: Int64, lost?: boolean,
}
interface Repairs extends Answer { repairs?: Repair[] }
interface RestoreRequest extends Scope { to?: {revision: Int64}, undo?: Int64, resume?: boolean }
interface Restored extends Answer, Diff {
  to_revision: Int64, to_note?: Note, revision?: Int64, unfinished?: Repair, parts?: Int64,
  changed_since?: Int64, conflicts?: {key: Base64, revision: Int64, note?: Note}[],
}

interface Rule {
  prefix: Base64, steps: string, step_ms?: Int64, watch_ms?: Int64, give_up_ms?: Int64,
  tolerate?: number, propose_plain_writes?: boolean,
}
interface Rollout {
  id: Int64, prefix: Base64, state?: string, proposer?: string, from?: string, why?: string,
  proposed_ms?: Int64, keys?: Int64, bytes?: Int64, scope?: Base64, accept?: boolean,
  plain?: boolean, base_revision?: Int64, step?: number, committed_revision?: Int64,
  reverted_revision?: Int64, outcome?: string, changed_ms?: Int64, caveat?: string,
}
interface RolloutProgress {
  steps?: number, step?: string, mirrors?: Int64, unable?: Int64, serving?: Int64, failed?: Int64,
  silent?: Int64, left_ms?: Int64, waiting_for?: string, notes?: string[], on_trial?: string[],
  awaits_approval?: boolean,
}
interface StagedPrefix { rule: Rule, rollouts?: Rollout[], progress?: RolloutProgress }
interface RolloutStatus extends Answer { prefixes?: StagedPrefix[] }
interface Steered extends Answer { rollout: Rollout }
