// What the process that a client runs in is called, which one it is, and where it may keep files.
#pragma once

#include <sys/types.h>

#include <cstdint>
#include <string>
#include <string_view>

#include "absl/status/status.h"

namespace holdfast::internal {

// Of the executable, as the kernel has it.
std::string ProgramName();

// getpid(), without a system call each time: asked with every call of a client. Right in a child
// too, however it was made, as long as its memory is a copy of its own.
pid_t ProcessId();

// Another one in each child, and in its children, than in the process that forked: whoever keeps it
// knows whether what he has was made in this process or inherited. As cheap. Unlike an id it is
// never used again, and a child in a PID namespace of its own has not its parent's.
uint64_t ProcessGeneration();

// What whoever meets a fork() that this library cannot follow can do; the end of a text.
inline constexpr std::string_view kForkAdvice =
    "Fork while the parent has no client open (close it first if necessary), and open a client in "
    "each child; or start children as new programs (exec, posix_spawn). The Python module does "
    "that by itself, unless follow_forks is off";

// ClientOptions::disk_dir says from which variables; empty: there is none.
std::string DefaultCacheDir();
// The error for a prefix that needs a disk cache in that case.
absl::Status NoCacheDirError();

}  // namespace holdfast::internal
