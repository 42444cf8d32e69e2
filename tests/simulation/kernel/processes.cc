// Simulated hosts and processes, and the C library's functions that describe them.
#include <sched.h>
#include <spawn.h>
#include <sys/prctl.h>
#include <sys/resource.h>
#include <sys/stat.h>
#include <sys/sysinfo.h>
#include <unistd.h>

#include <csignal>
#include <cstdlib>
#include <deque>
#include <fstream>
#include <memory>
#include <utility>

#include "base/check.h"
#include "tests/simulation/kernel/internal.h"

namespace holdfast::simulation {
namespace kernel {
namespace {

constexpr int kSimulatedCores = 2;
constexpr rlim_t kDescriptorLimit = 65536;

struct Machines {
  std::deque<Host> hosts;
  std::deque<Process> processes;
};
constinit Machines* machines = nullptr;

Process* AddProcess(Host* host, const std::string& name) {
  Process& process = machines->processes.emplace_back();
  process.id = static_cast<int>(machines->processes.size());
  process.name = name;
  process.host = host;
  return &process;
}

void StartDetached(Process* process, std::function<void()> body) {
  const auto run = [](void* argument) -> void* {
    (*std::unique_ptr<std::function<void()>>(static_cast<std::function<void()>*>(argument)))();
    return nullptr;
  };
  DetachThread(StartThread(process, run, new std::function<void()>(std::move(body))));
}

void EndProcess(Process* process, int exit_code, bool silently) {
  if (!process->alive()) return;
  process->exit_code = exit_code;
  CloseSocketsOf(process, silently);
  CloseFilesOf(process);
}

}  // namespace

Process* SharedProcess() { return &machines->processes.front(); }
Process* FindProcess(int id) { return &machines->processes.at(id - 1); }

Host* FindHost(int number) {
  const bool exists = number >= 1 && number <= static_cast<int>(machines->hosts.size());
  return exists ? &machines->hosts[number - 1] : nullptr;
}

extern "C" {

void _exit(int code) {
  if (Simulating()) Kill(ThisProcess(), code);
  ExitSimulation(code);
}

pid_t getpid() noexcept { return Simulating() ? ThisProcess()->id : Real(SYS_getpid); }

// A simulated process id must never reach the real system, where it belongs to an unrelated
// process.
int kill(pid_t id, int signal_number) noexcept {
  return Simulating() ? Fail(EPERM) : Real(SYS_kill, id, signal_number);
}
int sigqueue(pid_t, int, const sigval) noexcept { return Fail(EPERM); }
int posix_spawnp(pid_t*, const char*, const posix_spawn_file_actions_t*, const posix_spawnattr_t*,
                 char* const*, char* const*) {
  return EPERM;
}

// The length of the real directory's name would change the addresses on the heap.
char* getcwd(char* path, size_t size) noexcept {
  static auto* const original = Original<char*(char*, size_t)>("getcwd");
  if (!Simulating()) return original(path, size);
  constexpr std::string_view kLink = "/proc/self/cwd";
  if (path == nullptr) return strdup(kLink.data());
  path[kLink.copy(path, size - 1)] = '\0';
  return path;
}

int gethostname(char* name, size_t size) noexcept {
  name[(Simulating() ? ThisProcess()->host->name : "runner").copy(name, size - 1)] = '\0';
  return 0;
}

int get_nprocs() noexcept { return kSimulatedCores; }
int sched_getcpu() noexcept { return 0; }

long sysconf(int name) noexcept {
  if (name == _SC_NPROCESSORS_ONLN || name == _SC_NPROCESSORS_CONF) return kSimulatedCores;
  return __sysconf(name);
}

int sched_getaffinity(pid_t id, size_t size, cpu_set_t* cores) noexcept {
  CPU_ZERO_S(size, cores);
  if (!Simulating()) return Real(SYS_sched_getaffinity, id, size, cores) < 0 ? -1 : 0;
  for (int core = 0; core < kSimulatedCores; ++core) CPU_SET_S(core, size, cores);
  return 0;
}

int getrlimit(__rlimit_resource_t resource, rlimit* limit) noexcept {
  if (!Simulating() || resource != RLIMIT_NOFILE) return Real(SYS_getrlimit, resource, limit);
  *limit = {kDescriptorLimit, kDescriptorLimit};
  return 0;
}

// These functions would affect the one real thread that runs all simulated ones.
int setrlimit(__rlimit_resource_t resource, const rlimit* limit) noexcept {
  return Simulating() ? 0 : Real(SYS_setrlimit, resource, limit);
}
int nice(int) noexcept { return 0; }
int prctl(int, ...) noexcept { return 0; }
int sched_getscheduler(pid_t) noexcept { return Fail(EPERM); }
int sched_setscheduler(pid_t, int, const sched_param*) noexcept { return Fail(EPERM); }

}  // extern "C"

}  // namespace kernel

void RunSimulation(uint64_t seed, const std::function<void()>& main) {
  kernel::Real(SYS_prctl, PR_SET_PDEATHSIG, SIGKILL);
  kernel::BeginFreshHeap();
  kernel::machines = new kernel::Machines;
  kernel::RunThreads(seed, [&main] {
    Host& host = kernel::machines->hosts.emplace_back();
    host.name = "shared";
    host.number = 1;
    Process* const shared = kernel::AddProcess(&host, "simulation");
    CHECK(mkdir(host.name.c_str(), 0700) == 0);
    Boot(&host);
    kernel::StartDetached(shared, [&main] { main(); });
  });
}

void ExitSimulation(int code) {
  kernel::Real(SYS_exit_group, code);
  __builtin_unreachable();
}

Host* AddHost(const std::string& name) {
  Host& host = kernel::machines->hosts.emplace_back();
  host.name = name;
  host.number = static_cast<int>(kernel::machines->hosts.size());
  CHECK(host.number < kernel::kHostsMax);
  CHECK(mkdir(name.c_str(), 0700) == 0);
  Boot(&host);
  return &host;
}

void CutPower(Host* host) {
  CHECK(host->may_lose_power && host != ThisProcess()->host);
  host->up = false;
  for (Process& process : kernel::machines->processes) {
    if (process.host == host) kernel::EndProcess(&process, kKilled, /*silently=*/true);
  }
  kernel::LoseUnsyncedWrites(host);
}

void Boot(Host* host) {
  host->up = true;
  host->booted_at = Now();
  std::ofstream(host->name + "/boot_id") << std::hex << kernel::Random() << "\n";
}

Process* StartProcess(Host* host, const std::string& name, std::function<int()> main) {
  CHECK(host->up);
  Process* const process = kernel::AddProcess(host, name);

  kernel::StartDetached(process, [process, main = std::move(main)] {
    kernel::EndProcess(process, main(), /*silently=*/false);
  });
  return process;
}

void Kill(Process* process, int exit_code) {
  CHECK(process != kernel::SharedProcess());
  kernel::EndProcess(process, exit_code, /*silently=*/false);
  if (process == ThisProcess()) kernel::AbandonThread();
}

void Spawn(std::function<void()> body) { kernel::StartDetached(ThisProcess(), std::move(body)); }

}  // namespace holdfast::simulation
