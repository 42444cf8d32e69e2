// A simulated operating system, which runs many programs inside one real process, in virtual time
// (docs/internals/decisions/032-whole-store-simulation.md).
//
// The files of this directory define functions of the C library, such as pthread_create, epoll_wait
// and fdatasync, so the code under test and its libraries run unchanged. One thread runs at a time.
// Threads switch when one waits, and the seed picks the next one.
#pragma once

#include <cstdint>
#include <functional>
#include <optional>
#include <string>
#include <string_view>

#include "absl/time/time.h"

namespace holdfast::simulation {

// The virtual time since the start of the run.
using Moment = absl::Duration;
inline constexpr Moment kNever = absl::InfiniteDuration();

// A machine. Its files are in the directory `name`, and its address is 10.0.0.`number`.
struct Host {
  std::string name;
  int number = 0;
  bool up = true;
  // Whether the machine runs a member. Only on such machines does a reboot reset the clocks that
  // count from the boot, because the callbacks of all clients share gRPC's threads.
  bool runs_member = false;
  Moment booted_at;
  absl::Duration clock_error;  // How far its wall clock is ahead of TrueTime.
  // A thread that becomes ready is occasionally delayed by up to this time.
  absl::Duration thread_delay;
  // The one-way latency between this machine and the center of the network.
  absl::Duration distance;
  // The rate of each connection from here to a machine that runs a member. 0 is unlimited.
  int64_t bytes_per_second = 0;
  absl::Duration sync_time;   // The average duration of a file sync.
  Moment disk_stalled_until;  // No sync completes before this time.
  // The free space that its disk reports. Without `disk_bytes`, writes do not reduce it, and only 0
  // causes ENOSPC.
  uint64_t free_bytes = uint64_t{50} << 30;
  // If this is not 0, it is the size of the disk, which the host's files fill.
  uint64_t disk_bytes = 0;
  // While these are set, one in four reads or syncs fails with EIO.
  bool fails_reads = false;
  bool fails_syncs = false;
  bool read_only = false;  // Whether writing, renaming and removing files fails with EROFS.
  // Whether unsynced writes are recorded, so that a power cut can lose them.
  bool may_lose_power = false;
};

struct Process {
  int id = 0;
  std::string name;
  Host* host = nullptr;
  bool paused = false;
  // While this is set, its connections behave as if their links were cut in both directions.
  bool cut_off = false;
  std::optional<int> exit_code;

  bool alive() const { return !exit_code.has_value(); }
};

// The exit code of a process that was killed, as a shell reports it.
inline constexpr int kKilled = 137;

// Turns this real process into the simulation, and runs `main` as its first program. The current
// directory holds the files of all hosts. `main` has to end the run with ExitSimulation.
[[noreturn]] void RunSimulation(uint64_t seed, const std::function<void()>& main);
// Ends the real process at once with the exit code `code`.
[[noreturn]] void ExitSimulation(int code);

// Creates a machine with its directory, and boots it. The simulation owns the result. CHECK-fails
// beyond 63 machines.
Host* AddHost(const std::string& name);
// Kills the host's processes without notifying their network peers, and loses some unsynced writes.
// REQUIRES: the host has `may_lose_power` set, and the caller runs on another one.
void CutPower(Host* host);
// Marks the host as up, with a new boot id, for example after CutPower. It starts no process.
void Boot(Host* host);

// Starts a process that runs `main`. When `main` returns, the process ends with all its threads.
// The return value of `main` is its exit code. Process objects are never freed.
// REQUIRES: the host is up.
Process* StartProcess(Host* host, const std::string& name, std::function<int()> main);
Process* ThisProcess();
// Stops the process's threads forever where they wait, and closes its files and sockets. If the
// caller is a thread of that process, the call does not return.
void Kill(Process* process, int exit_code = kKilled);
// These stop and continue the process's threads, like SIGSTOP and SIGCONT.
void Pause(Process* process);
void Resume(Process* process);
// `observe` is called at each switch of threads, with the process that runs next. It must not wait.
void ObserveSwitches(void (*observe)(const Process*));
// From now on, a member's thread that holds no lock may let others run before it takes one.
void SwitchAtLocks();
// Runs `work`, and returns the most bytes that `process` held at once of those that it allocated
// meanwhile. Only one call may be in progress.
uint64_t PeakAllocation(const Process* process, const std::function<void()>& work);
// Starts a detached thread in the calling process.
void Spawn(std::function<void()> body);

Moment Now();
// Returns what a correct wall clock shows at that moment.
absl::Time TrueTime(Moment moment);
void Sleep(absl::Duration duration);
// Advances all clocks at once, as if every process were paused for that time. It costs no CPU.
void SkipTime(absl::Duration duration);

// Cuts or restores the network in one direction. While it is cut, TCP keeps its packets and
// retransmits them.
void SetLinkCut(const Host* from, const Host* to, bool cut);
// Restores every link that is cut.
void HealLinks();
// Resets the established connections of the host, as a firewall that loses its state does.
void ResetConnections(const Host* host);
// Resets only those of one process.
void ResetConnections(const Process* process);
// Some bytes that a server has read from a connection that it has accepted, or has written to it.
struct Traffic {
  const Host* server = nullptr;
  int port = 0;
  uint64_t connection = 0;
  bool is_request = false;
  std::string_view bytes;
};
// From now on, `observe` sees all such bytes. It must not wait.
void ObserveTraffic(void (*observe)(const Traffic&));
// Returns the address at which `caller` reaches a port of `host`, or of its own loopback interface.
// The address also encodes the caller, because gRPC connects from threads that all processes share.
std::string AddressFor(const Process* caller, const Host* host, int port);
std::string LoopbackFor(const Process* caller, int port);

// These print stack traces to standard error. The second is for a process that hangs, and also ends
// its waiting threads.
void PrintStack();
void PrintStacksAndStop(const Process* process);

// Returns a hash of every thread switch, every packet, and every text given to AddToTrace. Two runs
// with the same digest behaved identically.
uint64_t TraceDigest();
void AddToTrace(std::string_view text);

}  // namespace holdfast::simulation
