// Everything that the client needs of gRPC beyond its documented interface, mostly for a fork: an
// experimental call, the names of its threads, its poller, and a private function of Abseil. Where
// that fails, GrpcUse::Check returns an error.
//
// gRPC 1.51 keeps its poller, an epoll instance and a wakeup descriptor, open after it has shut
// down. A forked child would share them with its parent and its siblings, receive their events, and
// crash on the pointers in those events. Current releases close both descriptors, and then nothing
// is replaced.
#pragma once

namespace holdfast::internal {

// Call this before creating a channel. Abseil measures the processor's frequency when two threads
// first wait for the same mutex, which takes milliseconds and changes errno. If that happened while
// gRPC 1.51 connects, a reachable server would fail with "No such file or directory". If it
// happened during a fork, the child would wait for the result forever.
void FinishAbseilSetup();

bool IsGrpcRunning();
// Returns true once gRPC has shut down, and its last threads have released their locks.
bool HasGrpcEnded();

// Records the numbers of the two descriptors for the children of this process.
// REQUIRES: gRPC has shut down.
void RememberGrpcPoller();

// Replaces the descriptors with new ones under the same numbers, if this process has inherited
// them. Returns false if the process has closed them, as a daemon does, and has reused one of their
// numbers, or if a system call fails. gRPC must not be started then.
// REQUIRES: gRPC is not running, and has not run in this process since the fork.
bool ReplaceInheritedGrpcPoller();

}  // namespace holdfast::internal
