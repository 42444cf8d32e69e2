// gRPC 1.51 keeps its epoll instance and its wakeup descriptor after it has shut down. A forked
// child would share them with its parent and its siblings, would get their events, and would crash
// on the pointers in them. Current releases close both, and then these functions do nothing.
#pragma once

namespace holdfast::internal {

// Notes their numbers for the children of this process. REQUIRES: gRPC has shut down.
void RememberGrpcPoller();

// Puts new ones in their place, if this process has inherited them. Returns false if it has closed
// them, as a daemon does, and has used one of their numbers again.
// REQUIRES: gRPC is not running, and has not run in this process since the fork.
bool ReplaceInheritedGrpcPoller();

}  // namespace holdfast::internal
