#include "bench/harness/options.h"

#include <fmt/format.h>

#include <CLI/CLI.hpp>
#include <algorithm>
#include <map>
#include <optional>

#include "absl/strings/numbers.h"
#include "absl/strings/str_join.h"
#include "absl/strings/str_split.h"
#include "base/strings.h"
#include "base/user_text.h"
#include "bench/harness/existing_cluster.h"
#include "bench/load/operation.h"

namespace holdfast::bench {
namespace {

const char* const kAbout =
    "Measures throughput and latency of a Holdfast or etcd cluster over the etcd v3 gRPC API.\n"
    "\n"
    "These commands measure an existing cluster, with the credentials of holdfastctl:\n"
    "  put, get, mixed, run, watch, mirror, lease, compaction, go-client\n"
    "\n"
    "  holdfast-bench put    --endpoints a:2379,b:2379,c:2379 --clients 100 --clean-up\n"
    "  holdfast-bench get    --service-dir ~/prod/clients/bench --load 100000 --clean-up\n"
    "  holdfast-bench mixed  --endpoints a:2379 --user bench --password-file FILE --rate 5000\n"
    "  holdfast-bench mirror --endpoints https://a:2379 --cacert ca.crt --fleet 10000\n"
    "\n"
    "With --local 3, they start their own cluster on this machine instead. All other commands\n"
    "always start their own, except for model, which needs none.\n"
    "\n"
    "  holdfast-bench compare --html report.html\n"
    "  holdfast-bench scale --keys 1000000 --parts rebuild,backup,restore\n"
    "  holdfast-bench drill june-12 --out figures\n"
    "\n"
    "Without --rate the load is a closed loop: each client sends its next request when it\n"
    "receives a response. With --rate it is an open loop, and latency is measured from the time\n"
    "at which a request was due, so that the results show a server that stalls.";

void AddDuration(CLI::App* app, const std::string& name, absl::Duration* out,
                 const std::string& help) {
  app->add_option_function<std::string>(
         name,
         [name, out](const std::string& text) {
           if (!base::ParseDuration(text, out) || *out < absl::ZeroDuration()) {
             throw CLI::ValidationError(name,
                                        "'" + text + "' is not a duration such as 10s or 1m30s");
           }
           if (*out == absl::ZeroDuration() && name != "--warmup" && name != "--rest") {
             throw CLI::ValidationError(name, "must be longer than 0s");
           }
         },
         help)
      ->type_name("DURATION");
}

template <class T>
void AddChoice(CLI::App* app, const std::string& name, T* out,
               const std::map<std::string, T>& choices, const std::string& help) {
  std::vector<std::string> names;
  for (const auto& [text, value] : choices) names.push_back(text);
  const std::string list = absl::StrJoin(names, "|");
  app->add_option_function<std::string>(
         name,
         [name, out, choices, list](const std::string& text) {
           const auto it = choices.find(text);
           if (it == choices.end()) {
             throw CLI::ValidationError(name, "'" + text + "' is not one of " + list);
           }
           *out = it->second;
         },
         help)
      ->type_name(list);
}

CLI::Option* AddWorkloads(CLI::App* app, const std::string& names, std::vector<Workload>* out,
                          const std::string& help) {
  return app
      ->add_option_function<std::string>(
          names,
          [names, out](const std::string& list) {
            auto found = FindWorkloads(list);
            if (!found.ok()) {
              throw CLI::ValidationError(names, std::string(base::Message(found.status())));
            }
            *out = *std::move(found);
          },
          help)
      ->type_name("LIST");
}

// Whose values are a list of numbers or names: "100,300".
template <class T>
void AddList(CLI::App* app, const std::string& name, std::vector<T>* out, const std::string& help) {
  app->add_option(name, *out, help)->delimiter(',')->type_name("N,...");
}

void AddApi(CLI::App* app, Options& o, bool choose) {
  if (choose) {
    AddChoice<Api>(app, "--api", &o.api, {{"unary", Api::kUnary}, {"native", Api::kNative}},
                   "etcd's unary API, or the client library (default unary)");
    app->add_flag("--exactly-once", o.exactly_once,
                  "native: use exactly-once writes, as the library does by default");
  }
  app->add_option("--native-clients", o.native_clients,
                  "native: library instances that share the load, each with its own thread")
      ->capture_default_str();
  app->add_option("--html", o.html, "also write a report with plots to this file")
      ->type_name("FILE");
}

void AddWriteOut(CLI::App* app, Options& o) {
  AddChoice<bool>(app, "-w,--write-out", &o.json, {{"text", false}, {"json", true}},
                  "output format (default text)");
}

void AddLoadFlags(CLI::App* app, Options& o) {
  app->add_option("--connections", o.connections,
                  "TCP connections, spread over the endpoints (default: one for each)");
  app->add_option("--clients", o.clients, "maximum number of requests in flight")
      ->capture_default_str();
  app->add_option("--threads", o.threads, "threads that send the requests")->capture_default_str();
  app->add_option("--total", o.total, "requests to measure in each run, instead of --duration");
  AddDuration(app, "--duration", &o.duration, "time to measure in each run (default 10s)");
  AddDuration(app, "--warmup", &o.warmup, "unmeasured load before each run (default 1s)");
  AddDuration(app, "--timeout", &o.timeout, "timeout of each request (default 10s)");
  app->add_option("--rate", o.rate, "open loop: requests per second, regardless of the responses");
  app->add_flag("--poisson", o.poisson, "open loop: random instead of even intervals");
  app->add_option("--runs", o.runs, "number of runs; the report shows the median and the range")
      ->capture_default_str();
  app->add_option("--seed", o.seed,
                  "seed for keys, values and intervals (default: random, printed)");
  AddChoice<bool>(app, "--targets", &o.leader_only, {{"all", false}, {"leader", true}},
                  "send to all endpoints or only to the leader (default all)");
  AddWriteOut(app, o);
}

void AddKeyPrefix(CLI::App* app, Options& o) {
  app->add_option("--key-prefix", o.key_prefix, "prefix of every key")->capture_default_str();
}

void AddDataFlags(CLI::App* app, Options& o) {
  app->add_option("--key-size", o.key_size, "bytes in each key")->capture_default_str();
  app->add_option("--value-size", o.value_size, "bytes in each value (random data)")
      ->capture_default_str();
  AddKeyPrefix(app, o);
  AddChoice<KeyOrder>(app, "--keys", &o.order,
                      {{"sequential", KeyOrder::kSequential},
                       {"random", KeyOrder::kRandom},
                       {"zipf", KeyOrder::kZipf}},
                      "order of the keys (default random)");
  app->add_option("--txn-ops", o.txn_ops, "puts per transaction while loading keys")
      ->capture_default_str();
}

void AddClusterFlags(CLI::App* app, Options& o) {
  // A drill's services reach their store through plain proxies, auth's crowd by plain sockets; tls
  // measures both ways; the checks of accounts use no network; an agent listens in plain text.
  if (app->get_name() != "drill" && app->get_name() != "auth" && app->get_name() != "tls" &&
      app->get_name() != "accounts" && app->get_name() != "agent") {
    app->add_flag("--tls", o.tls, "local servers use TLS and require client certificates");
  }
  if (app->get_name() != "drill") {
    app->add_flag("--peer-tls", o.peer_tls, "local members use mutual TLS with each other");
  }
  app->add_option("--holdfastd", o.holdfastd,
                  "server binary for --local (default: next to holdfast-bench)");
  app->add_option("--etcd", o.etcd, "server binary for --local-etcd")->capture_default_str();
  app->add_option("--holdfastd-arg", o.holdfastd_args,
                  "extra argument for every holdfastd (repeatable)")
      ->type_size(1)
      ->allow_extra_args(false);
  app->add_option("--etcd-arg", o.etcd_args, "extra argument for every etcd (repeatable)")
      ->type_size(1)
      ->allow_extra_args(false);
  app->add_option("--data-dir-root", o.data_dir_root,
                  "parent of the local servers' data directories (default: $TMPDIR)");
}

void AddConsistency(CLI::App* app, Options& o) {
  AddChoice<bool>(app, "--consistency", &o.serializable,
                  {{"linearizable", false}, {"serializable", true}},
                  "consistency of gets (default linearizable)");
}

CLI::App* AddRunCommand(CLI::App& app, Options& o, const std::string& name,
                        const std::string& about) {
  CLI::App* command = app.add_subcommand(name, about);
  AddEndpoints(command, o);
  command->add_option("--local", o.local, "start this many holdfastd members on this machine");
  command->add_option("--local-etcd", o.local_etcd, "start this many etcd members on this machine");
  AddLoadFlags(command, o);
  AddDataFlags(command, o);
  command->add_option("--key-space", o.key_space,
                      "number of different keys (default: --load, or 100000)");
  command->add_option("--load", o.load, "write this many keys before measuring");
  AddApi(command, o, /*choose=*/true);
  AddClusterFlags(command, o);
  return command;
}

// REQUIRES: `compare` has its other options.
void AddRoundTrips(CLI::App* compare, Options& o) {
  const auto parse = [&o](const std::string& text) {
    const std::vector<std::string> parts = absl::StrSplit(text, ',');
    for (const std::string& part : parts) {
      double milliseconds = 0;
      const bool valid = parts.size() == 3 && absl::SimpleAtod(part, &milliseconds) &&
                         milliseconds >= 0 && milliseconds <= kMaxRoundTripMs;
      if (!valid) {
        throw CLI::ValidationError(
            "--rtt", fmt::format("'{}' is not three numbers from 0 to {}. Give the round trips "
                                 "A-B, A-C and B-C in milliseconds, for example 10,70,80",
                                 text, kMaxRoundTripMs));
      }
      o.compare.round_trips_ms.push_back(milliseconds);
    }
  };
  compare
      ->add_option_function<std::string>(
          "--rtt", parse,
          "add round trips in milliseconds between three sites, and measure at each site")
      ->type_name("AB,AC,BC")
      ->excludes("--etcd-clients", "--memory-keys", "--failover-rounds", "--html");
}

void AddCompare(CLI::App& app, Options& o) {
  CLI::App* compare = app.add_subcommand(
      "compare", "Compare throughput, latency, memory, ranges and failover with etcd");
  compare->add_option("--local", o.local, "members of the Holdfast cluster (default 3)");
  compare->add_option("--local-etcd", o.local_etcd, "members of the etcd cluster (default 3)");
  compare->add_option("--load-keys", o.load, "keys to write before measuring (default 10000)");
  AddWorkloads(compare, "--workloads", &o.workloads,
               "compare these workloads instead of the standard set (with --goals: both)");
  compare
      ->add_option_function<std::vector<std::string>>(
          "--sides",
          [&o](const std::vector<std::string>& names) {
            o.compare.targets.clear();
            for (const std::string& name : names) {
              const auto target = name == "native"  ? std::optional(Target::kNative)
                                  : name == "unary" ? std::optional(Target::kUnary)
                                  : name == "etcd"  ? std::optional(Target::kEtcd)
                                                    : std::nullopt;
              if (!target) {
                throw CLI::ValidationError("--sides",
                                           "'" + name + "' is not one of native, unary, etcd");
              }
              if (std::ranges::find(o.compare.targets, *target) == o.compare.targets.end()) {
                o.compare.targets.push_back(*target);
              }
            }
          },
          "what to measure (default native,unary,etcd)")
      ->delimiter(',')
      ->type_name("LIST");
  compare
      ->add_option("--native-callers", o.compare.native_callers,
                   "calls in flight in the summary's native rows")
      ->capture_default_str();
  AddList(compare, "--etcd-clients", &o.compare.etcd_clients,
          "client counts to try on etcd; the native rows use its best (default 100,300,1000)");
  compare
      ->add_option("--memory-keys", o.compare.memory_keys,
                   "keys to load for measuring memory and large ranges")
      ->capture_default_str();
  compare
      ->add_flag_callback(
          "--no-memory", [&o] { o.compare.memory_keys = 0; },
          "skip memory, large ranges and values of 3 KB")
      ->excludes("--memory-keys");
  AddDuration(compare, "--rest", &o.compare.rest,
              "time from a load until memory and disk space are measured (default 1m)");
  compare
      ->add_option("--failover-rounds", o.compare.failover_rounds,
                   "how often each cluster's leader is killed; 0 skips this")
      ->check(CLI::Range(0U, kMaxRounds))
      ->capture_default_str();
  AddApi(compare, o, /*choose=*/false);
  AddLoadFlags(compare, o);
  compare->get_option("--duration")
      ->description("time to measure in each run (default 6s, or 3s with --rtt)");
  compare->get_option("--runs")->default_str("3");
  AddDataFlags(compare, o);
  AddClusterFlags(compare, o);
  AddRoundTrips(compare, o);
}

// "2G": a number and K, M, G or nothing, powers of 1024.
void AddBytes(CLI::App* app, const std::string& name, uint64_t* out, const std::string& help) {
  app->add_option(name, *out, help)->transform(CLI::AsSizeValue(false))->type_name("BYTES");
}

CLI::App* AddDrill(CLI::App& app, Options& o, const std::string& name, const std::string& about) {
  CLI::App* command = app.add_subcommand(name, about);
  command->add_option("--local", o.local, "members of the Holdfast cluster (default 3)");
  command->add_option("--clients", o.clients,
                      "writers, spread over all endpoints (default 12, catchup 16)");
  AddDuration(command, "--try-timeout", &o.try_timeout,
              "time until a client tries the next endpoint (default 250ms)");
  command->add_option("--key-size", o.key_size, "bytes in each key")->capture_default_str();
  command->add_option("--value-size", o.value_size,
                      "bytes in each value (default 256, catchup 16384)");
  command->add_option("--seed", o.seed, "seed for the values (default: random, printed)");
  AddWriteOut(command, o);
  command->add_flag("--verbose", o.verbose, "print each round or step when it finishes");
  AddClusterFlags(command, o);
  return command;
}

void AddFailover(CLI::App& app, Options& o) {
  CLI::App* command =
      AddDrill(app, o, "failover", "Measure the time without writes after the leader is lost");
  command->add_option("--local-etcd", o.local_etcd,
                      "also measure an etcd cluster with this many members");
  command->add_option("--rounds", o.rounds, "failovers of each cluster")->capture_default_str();
  AddChoice<FailoverHow>(command, "--how", &o.how,
                         {{"kill", FailoverHow::kKill},
                          {"pause", FailoverHow::kPause},
                          {"transfer", FailoverHow::kTransfer},
                          {"term", FailoverHow::kTerm}},
                         "what happens to the leader (default kill)");
}

void AddCatchup(CLI::App& app, Options& o) {
  CLI::App* command =
      AddDrill(app, o, "catchup", "Measure how a stopped member catches up under write load");
  AddBytes(command, "--bytes", &o.bytes, "bytes to write while the member is down (default 2G)");
  AddDuration(command, "--duration", &o.duration, "time to measure before and after (default 10s)");
}

// watch, scale, compaction, lease and mirror: one command line for both sides.
CLI::App* AddSuite(CLI::App& app, Options& o, const std::string& name, const std::string& about) {
  CLI::App* command = app.add_subcommand(name, about);
  if (name != "scale") {
    AddEndpoints(command, o);
    AddKeyPrefix(command, o);
  }
  command->add_option("--local", o.local,
                      "start this many holdfastd members (default 3, if no servers are given)");
  command->add_option("--local-etcd", o.local_etcd,
                      "also measure an etcd cluster with this many members");
  AddLoadFlags(command, o);
  command->add_option("--key-size", o.key_size, "bytes in each key")->capture_default_str();
  command->add_option("--value-size", o.value_size, "bytes in each value (random data)")
      ->capture_default_str();
  command->add_option("--txn-ops", o.txn_ops, "puts per transaction while loading keys")
      ->capture_default_str();
  AddClusterFlags(command, o);
  return command;
}

void AddWatch(CLI::App& app, Options& o) {
  CLI::App* command =
      AddSuite(app, o, "watch", "Measure event latency and cost with many watchers");
  command
      ->add_option("--watchers", o.watch.watchers, "number of watchers, each on its own key range")
      ->capture_default_str();
  command->add_option("--streams", o.watch.streams, "watch streams that the watchers share")
      ->capture_default_str();
  command
      ->add_option("--fan-out", o.watch.fan_out,
                   "watchers on each range, and so events for each put")
      ->capture_default_str();
  AddChoice<bool>(command, "--watch", &o.watch.whole_prefix, {{"ranges", false}, {"prefix", true}},
                  "watch ranges, or the whole prefix once per stream (default ranges)");
}

void AddBefore(CLI::App* command, Options& o) {
  command
      ->add_option("--before", o.before,
                   "another holdfastd to compare with; it never gets --peer-tls")
      ->type_name("PROGRAM");
}

void AddScale(CLI::App& app, Options& o) {
  CLI::App* command = AddSuite(
      app, o, "scale", "Measure memory, speed, restarts and disk use as the number of keys grows");
  command
      ->add_option("--keys", o.scale.keys,
                   "numbers of keys to measure (default 100000,1000000,10000000)")
      ->delimiter(',')
      ->type_name("N,...");
  command
      ->add_option("--etcd-max-keys", o.scale.etcd_max_keys, "skip etcd above this number of keys")
      ->capture_default_str();
  command->add_option("--range-keys", o.scale.range_keys, "keys in the large range read")
      ->capture_default_str();
  command->add_option("--page", o.scale.page, "keys in each page of that range")
      ->capture_default_str();
  AddDuration(command, "--time-limit", &o.scale.time_limit,
              "time limit for the whole command (default 2h)");
  AddBefore(command, o);
  command->add_option("--parts", o.scale.parts, "parts to measure (default rates,ranges,restarts)")
      ->delimiter(',')
      ->check(CLI::IsMember(
          {"rates", "batched", "ranges", "restarts", "backup", "rebuild", "check", "restore"}))
      ->type_name("LIST");
  command
      ->add_option("--holdfastctl", o.holdfastctl,
                   "the holdfastctl binary (default: next to holdfast-bench)")
      ->type_name("PROGRAM");
  command->add_option("--before-ctl", o.scale.before_ctl, "the holdfastctl to use with --before")
      ->type_name("PROGRAM")
      ->needs("--before");
}

void AddClosed(CLI::App* app, Options& o) {
  app->add_flag("--closed", o.closed,
                "send puts in a closed loop instead of at --rate (default 1000)");
}

void AddCompaction(CLI::App& app, Options& o) {
  CLI::App* command = AddSuite(app, o, "compaction",
                               "Measure put latency while the history of ALL keys is compacted");
  AddClosed(command, o);
  command
      ->add_option("--revisions", o.compaction.revisions, "key versions to write and then compact")
      ->capture_default_str();
  command->add_option("--key-space", o.key_space,
                      "number of different keys (default: a tenth of the revisions)");
  AddBefore(command, o);
}

void AddLease(CLI::App& app, Options& o) {
  CLI::App* command =
      AddSuite(app, o, "lease", "Measure lease grants, keep-alives, expiry and revocation");
  AddClosed(command, o);
  command->add_option("--leases", o.lease.leases, "leases to grant")->capture_default_str();
  command
      ->add_option("--etcd-leases", o.lease.etcd_leases,
                   "maximum number of leases to grant on etcd")
      ->capture_default_str();
  command->add_option("--attach", o.lease.attach, "share of the leases that get a key, 0 to 1")
      ->capture_default_str();
  command->add_option("--streams", o.lease.streams, "keep-alive streams")->capture_default_str();
  command->add_option("--expire", o.lease.expire, "leases with a short TTL that are left to expire")
      ->capture_default_str();
  AddDuration(command, "--expire-ttl", &o.lease.expire_ttl, "TTL of those leases (default 10s)");
  command->add_option("--revoke", o.lease.revoke, "leases to revoke")->capture_default_str();
  command->add_option("--ttl-keys", o.lease.ttl_keys,
                      "instead of leases, measure this many keys that expire by themselves");
}

void AddAgentProgram(CLI::App* command, Options& o) {
  command
      ->add_option("--agent", o.agent.program,
                   "the holdfast-agent binary (default: next to holdfast-bench)")
      ->type_name("PROGRAM");
}

void AddMirror(CLI::App& app, Options& o) {
  CLI::App* command =
      AddSuite(app, o, "mirror", "Measure how quickly mirrors see puts, and what they cost");
  command->add_option("--keys", o.mirror.keys, "keys in each mirror")->capture_default_str();
  command->add_option("--mirrors", o.mirror.mirrors, "number of mirrors, each with its own client")
      ->capture_default_str();
  command->add_option("--idle-rate", o.mirror.idle_rate, "puts per second in the idle phase")
      ->capture_default_str();
  command
      ->add_option("--many-rate", o.mirror.many_rate,
                   "puts per second in the phase with all mirrors")
      ->capture_default_str();
  command->add_option("--large", o.mirror.large_keys, "keys in one large mirror; 0 skips it")
      ->capture_default_str();
  AddBytes(command, "--disk-bytes", &o.mirror.disk_bytes,
           "size of the mirror that starts from disk; 0 skips it (default 10M)");
  command
      ->add_option("--python", o.mirror.python,
                   "also measure this Python, which must find the module holdfast")
      ->type_name("PROGRAM");
  CLI::Option* const cache_writes =
      command
          ->add_option("--cache-writes", o.mirror.cache_keys,
                       "instead, measure what a change writes to the disk cache of this many keys")
          ->delimiter(',')
          ->type_name("N,...")
          ->excludes("--python", "--large", "--disk-bytes", "--keys", "--mirrors");
  command
      ->add_option("--fleet", o.mirror.fleet,
                   "instead, measure fleets of this many light clients; the defaults are "
                   "then\n--mirrors 10 --keys 100 --many-rate 1 --warmup 7s")
      ->excludes(cache_writes)
      ->delimiter(',')
      ->type_name("N,...")
      ->excludes("--python", "--large", "--disk-bytes", "--idle-rate", "--rate");
  command
      ->add_option("--site-agents", o.mirror.site_agents,
                   "compare that fleet with one behind this many site agents")
      ->check(CLI::Range(1U, kMaxFleetSiteAgents).description(""))
      ->needs("--fleet");
  AddAgentProgram(command, o);
  command
      ->add_option("--open", o.mirror.open_keys,
                   "instead, measure the starts and the memory of one mirror of this many keys")
      ->delimiter(',')
      ->type_name("N,...")
      ->excludes("--fleet", "--python", "--large", "--disk-bytes", "--keys", "--mirrors");
  command
      ->add_option("--cache-workers", o.mirror.cache_workers,
                   "instead, measure what this many processes write to one fail-closed cache")
      ->delimiter(',')
      ->type_name("N,...")
      ->excludes(cache_writes)
      ->excludes("--open", "--fleet", "--python", "--large", "--disk-bytes", "--mirrors");
}

// Of the suites that measure beside etcd unless they are told otherwise.
void AddTurns(CLI::App* command, Options& o) {
  command->add_option("--local", o.local, "Holdfast members (default: 3, and 3 of etcd)");
  command->add_option("--local-etcd", o.local_etcd, "etcd members");
  AddDuration(command, "--duration", &o.duration, "length of each measurement (default 4s)");
  AddDuration(command, "--warmup", &o.warmup,
              "unmeasured load before each measurement (default 1s)");
  command->add_option("--runs", o.runs, "runs of each side (default 3)");
  command->add_option("--seed", o.seed, "seed for keys and values (default: random, printed)");
}

CLI::App* AddGoSuite(CLI::App& app, Options& o, const std::string& name, const std::string& about) {
  CLI::App* command = app.add_subcommand(name, about);
  AddTurns(command, o);
  command->add_option("--clients", o.clients, "calls in flight (default 1000)");
  command->add_option("--connections", o.connections,
                      "connections that the calls share (default 100)");
  command->add_option("--key-space", o.key_space, "number of different keys (default 10000)");
  command->add_option("--value-size", o.value_size, "bytes in each value (random data)")
      ->capture_default_str();
  command
      ->add_option("--go-load", o.port.go_load,
                   "the load generator (default: holdfast-go-load next to holdfast-bench)")
      ->type_name("FILE");
  AddWriteOut(command, o);
  AddClusterFlags(command, o);
  return command;
}

void AddGoClient(CLI::App& app, Options& o) {
  CLI::App* command =
      AddGoSuite(app, o, "go-client", "Measure puts and gets from etcd's Go client");
  AddEndpoints(command, o);
  AddKeyPrefix(command, o);
}

void AddGoSuites(CLI::App& app, Options& o) {
  AddGoSuite(app, o, "tls", "Measure puts and gets from etcd's Go client with and without TLS");
  CLI::App* idle =
      AddGoSuite(app, o, "idle", "Measure the memory of idle connections and their effect on puts");
  idle->add_option("--idle", o.port.idle, "idle connections to the leader")->capture_default_str();
  AddDuration(idle, "--quiet-for", &o.port.quiet, "wait before memory is read (default 15s)");
}

// `parts` holds all there are.
void AddParts(CLI::App* app, std::vector<std::string>& parts) {
  app->add_option("--parts", parts, "parts to measure (default: all)")
      ->delimiter(',')
      ->check(CLI::IsMember(parts))
      ->type_name("LIST");
}

void AddFileTrees(CLI::App* command, Options& o, std::vector<uint32_t>& files, const char* about) {
  command->add_option("--files", files, about)
      ->delimiter(',')
      ->check(CLI::Range(2U, kMaxTreeFiles))
      ->type_name("N,...");
  command
      ->add_option("--holdfastctl", o.holdfastctl,
                   "the holdfastctl binary (default: next to holdfast-bench)")
      ->type_name("PROGRAM");
}

void AddWritePath(CLI::App& app, Options& o) {
  CLI::App* command = app.add_subcommand(
      "write-path", "Measure what a put costs: one client, many, with watchers, and batched");
  AddTurns(command, o);
  AddParts(command, o.write_path.parts);
  AddBefore(command, o);
  command->add_flag("!--no-counts", o.write_path.counts,
                    "do not count context switches and system calls");
  AddWriteOut(command, o);
  AddClusterFlags(command, o);
}

void AddChanges(CLI::App& app, Options& o) {
  CLI::App* command = app.add_subcommand(
      "changes",
      "Measure history, rollback, apply, and the cost of revision metadata and of schemas");
  AddParts(command, o.changes.parts);
  command->add_option("--keys", o.changes.keys, "rollback: keys in the store")
      ->check(CLI::Range(uint64_t{1000}, kMaxScaleKeys))
      ->capture_default_str();
  command->add_option("--runs", o.runs, "rollback and apply: number of runs (default 3)");
  AddFileTrees(command, o, o.changes.files, "apply: numbers of files (default 10000,100000)");
  command->add_option("--before", o.before, "notes: a holdfastd that stores no revision metadata")
      ->type_name("PROGRAM");
  command->add_option("--pairs", o.changes.pairs, "notes and schemas: pairs of clusters")
      ->check(CLI::Range(1U, kMaxRuns))
      ->capture_default_str();
  command
      ->add_option("--slices", o.changes.slices,
                   "notes and schemas: timed intervals for each cluster of a pair")
      ->check(CLI::Range(1U, kMaxRounds))
      ->capture_default_str();
  command->add_option("--seed", o.seed, "seed for keys and values (default: random, printed)");
  AddWriteOut(command, o);
  AddClusterFlags(command, o);
}

void AddAuth(CLI::App& app, Options& o) {
  CLI::App* command = app.add_subcommand(
      "auth", "Measure authentication: each call, a storm of logins, and many users");
  const auto add = [command](const char* name, auto& number, uint32_t least, uint32_t most,
                             const char* help) {
    command->add_option(name, number, help)->check(CLI::Range(least, most))->capture_default_str();
  };
  AddParts(command, o.auth.parts);
  add("--pairs", o.auth.pairs, 1, kMaxRuns, "cost: number of comparisons of auth on and off");
  add("--slices", o.auth.slices, 1, kMaxRounds,
      "cost: timed intervals for each side of a comparison");
  AddDuration(command, "--slice", &o.auth.slice,
              "cost: approximate length of an interval (default 80ms)");
  AddChoice<Api>(command, "--api", &o.api, {{"unary", Api::kUnary}, {"native", Api::kNative}},
                 "cost: etcd's unary API, or the client library (default unary)");
  add("--clients", o.clients, 1, kMaxClients, "cost, users: requests in flight");
  add("--crowd", o.auth.crowd, 1, kMaxIdleConnections,
      "storm: number of clients, each with its own connection");
  add("--storms", o.auth.storms, 1, kMaxRuns, "storm: runs of each kind of storm");
  AddDuration(command, "--spread", &o.auth.spread,
              "storm: time over which the clients arrive (default 2s)");
  add("--crowd-cost", o.auth.crowd_cost, 4, 12,
      "storm: bcrypt cost when each client has its own user");
  add("--users", o.auth.users, 2, kMaxStoreUsers, "users: number of users, including root");
  command->add_option("--seed", o.seed, "seed for keys and values (default: random, printed)");
  AddWriteOut(command, o);
  AddClusterFlags(command, o);
}

void AddAccounts(CLI::App& app, Options& o) {
  CLI::App* command = app.add_subcommand(
      "accounts", "Measure account checks, compared with plain libcrypt and OpenSSL");
  command
      ->add_option("--accounts", o.accounts.sizes,
                   "numbers of accounts to measure (default 10000,100000)")
      ->delimiter(',')
      ->check(CLI::Range(kMinBenchAccounts, kMaxBenchAccounts))
      ->type_name("LIST");
  command->add_option("--cost", o.accounts.cost, "bcrypt cost of the passwords")
      ->check(CLI::Range(4, 12))
      ->capture_default_str();
  command->add_option("--runs", o.runs, "runs at each size (default 5)")
      ->check(CLI::Range(1u, kMaxAccountsRuns));
  command->add_option("--seed", o.seed, "seed for the writing client (default: random, printed)");
  AddWriteOut(command, o);
  AddClusterFlags(command, o);
}

void AddAgent(CLI::App& app, Options& o) {
  CLI::App* command =
      app.add_subcommand("agent", "Measure calls, watches, files and memory of holdfast-agent");
  AddParts(command, o.agent.parts);
  command->add_option("--http-rate", o.agent.http_rate, "http: gets per second")
      ->capture_default_str();
  command->add_option("--runs", o.runs, "number of runs, each on a new cluster (default 3)");
  command->add_option("--slices", o.agent.slices,
                      "calls: timed intervals with and without the agent in each run (default 10)");
  AddDuration(command, "--slice", &o.agent.slice, "calls: length of an interval (default 100ms)");
  command->add_option("--rate", o.rate, "calls: background puts per second (default 1000)");
  command
      ->add_option("--watches", o.agent.watches,
                   "watches: numbers of watches to measure (default 1000,10000)")
      ->delimiter(',')
      ->type_name("N,...");
  AddDuration(command, "--duration", &o.duration, "watches: how long to send puts (default 4s)");
  AddDuration(command, "--warmup", &o.warmup,
              "wait before watches and memory are measured (default 1s)");
  AddBytes(command, "--copy-bytes", &o.agent.copy_bytes,
           "memory: size of the large mirror (default 10M)");
  AddFileTrees(command, o, o.agent.files, "files: numbers of files (default 100,1000)");
  command->add_option("--seed", o.seed, "seed for keys and values (default: random, printed)");
  AddAgentProgram(command, o);
  AddWriteOut(command, o);
  AddClusterFlags(command, o);
}

void AddDrills(CLI::App& app, Options& o) {
  CLI::App* command =
      app.add_subcommand("drill", "Run outage drills against services that use the client library");
  command
      ->add_option("names", o.drill.names,
                   "names or numbers of drills, 'all', or 'list' to print them")
      ->required()
      ->type_name("NAME...");
  command->add_option("--out", o.drill.out, "directory for the plots")->capture_default_str();
  AddDuration(command, "--duration", &o.drill.length,
              "length of the outage (default: depends on the drill)");
  command->add_option("--simulated-clients", o.drill.simulated_clients,
                      "herd: number of clients (default: chosen by the drill)");
  command->add_flag("!--without-etcd", o.drill.beside_etcd,
                    "june-12 and november-18: skip the comparison with a plain etcd client");
  command->add_flag("--correctness-only", o.drill.correctness_only,
                    "report a failed check of speed as 'slow', without failing the drill");
  command->add_flag("--brief", o.drill.brief,
                    "print only the main result and the checks that fail, as the demo does");
  command->add_flag("--silent", o.drill.silent,
                    "failed members stop responding (SIGSTOP) instead of refusing connections");
  command->add_option("--bad-files", o.drill.bad_files, "november-18: number of bad files to push")
      ->capture_default_str();
  AddParts(command, o.drill.parts);
  command->get_option("--parts")->description("rollout: parts to run (default: all)");
  command->add_option("--mirrors", o.drill.mirrors, "rollout: number of processes with a mirror")
      ->capture_default_str();
  AddDuration(command, "--step-time", &o.drill.step_time,
              "rollout: length of each step (default: 1m, as in a rule)");
  AddAgentProgram(command, o);
  command->add_option("--seed", o.seed, "seed for all random choices (default: random, printed)");
  AddWriteOut(command, o);
  command->add_flag("--verbose", o.verbose, "log progress to stderr");
  AddClusterFlags(command, o);
}

void AddStages(CLI::App& app, Options& o) {
  CLI::App* command =
      app.add_subcommand("stages", "Measure what one operation costs in each stage of each member");
  command->add_option("--local", o.local, "members (default 3)");
  command
      ->add_option("--at", o.stages.clients,
                   "numbers of requests in flight to measure (default 1,10,100,1000)")
      ->delimiter(',')
      ->type_name("N,...");
  command->add_option("--streams", o.stages.streams, "batch streams (default 1)");
  command->add_option("--load-keys", o.load, "keys to write before measuring (default 10000)");
  command->add_flag("--verbose", o.verbose, "log progress to stderr");
  AddWorkloads(command, "--workloads", &o.workloads,
               "workloads, as listed by holdfast-bench --help (default put,get)");
  AddLoadFlags(command, o);
  AddDataFlags(command, o);
  AddClusterFlags(command, o);
}

void AddModel(CLI::App& app, Options& o) {
  CLI::App* command = app.add_subcommand(
      "model", "Estimate performance with more cores, other disks, distances and clients");
  command
      ->add_option("--stages", o.model.stages,
                   "files with the output of stages -w json (default: built-in costs)")
      ->delimiter(',')
      ->type_name("FILE,...");
  command->add_option("--out", o.model.out, "directory for the plots (default: no plots)");
  command->add_flag("--check", o.model.check,
                    "only compare the formulas and the simulation with --stages");
  command->add_option("--seed", o.seed, "seed for the simulations (default 1)");
}

}  // namespace

void Declare(CLI::App& app, Options& o) {
  app.name("holdfast-bench");
  app.description(kAbout);
  app.require_subcommand(1);
  AddRunCommand(app, o, "put", "Measure puts");
  CLI::App* get = AddRunCommand(app, o, "get", "Measure gets (write the keys first with --load)");
  AddConsistency(get, o);
  CLI::App* mixed = AddRunCommand(app, o, "mixed", "Measure a mix of gets and puts");
  mixed->add_option("--read-ratio", o.read_ratio, "share of gets, 0 to 1")->capture_default_str();
  AddConsistency(mixed, o);
  CLI::App* run = AddRunCommand(app, o, "run", "Measure any of the workloads listed below");
  AddWorkloads(run, "--workload,--workloads", &o.workloads, "workloads, as listed below")
      ->required();
  AddWatch(app, o);
  AddMirror(app, o);
  AddLease(app, o);
  AddCompaction(app, o);
  AddGoClient(app, o);
  AddCompare(app, o);
  app.footer("Workloads of run and compare:\n" + WorkloadsHelp());
  run->footer("Workloads:\n" + WorkloadsHelp());
  AddFailover(app, o);
  AddCatchup(app, o);
  AddDrill(app, o, "members", "Add two voters and remove two, under load");
  AddScale(app, o);
  AddGoSuites(app, o);
  AddAuth(app, o);
  AddAccounts(app, o);
  AddWritePath(app, o);
  AddChanges(app, o);
  AddAgent(app, o);
  AddDrills(app, o);
  AddStages(app, o);
  AddModel(app, o);
  for (const char* name : {"compare", "scale", "compaction", "go-client", "tls", "idle", "auth",
                           "write-path", "changes", "agent", "lease", "mirror"}) {
    app.get_subcommand(name)->add_flag(
        "--goals", o.goals, "also show the project's performance goals, and whether each is met");
  }
  for (CLI::App* command : app.get_subcommands({})) {
    if (command->get_option_no_throw("--endpoints") == nullptr && command->get_name() != "model")
      command->footer("This command starts its own cluster on this machine.");
  }
}

}  // namespace holdfast::bench
