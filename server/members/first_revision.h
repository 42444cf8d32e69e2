// `snapshot restore` announces the first revision of the new store, but the first leader then
// raises the revision by its clock. Both numbers mean the same data, so a member serves a read or a
// watch at exactly the announced one as if it named the raised one.
//
// Only the restored members know the announced number, from the file DIR/first_revision. It is not
// replicated, so it never affects how a command is applied.
#pragma once

#include <atomic>
#include <cstdint>
#include <string>

#include "absl/status/status.h"
#include "server/apply/apply_listener.h"
#include "server/rpc/component.h"
#include "server/rpc/member_context.h"

namespace holdfast::server {

class FirstRevision : public Component, private ApplyListener {
 public:
  // Called by the import of a backup.
  static absl::Status Announce(const std::string& data_dir, int64_t revision);

  // REQUIRES: no entry has been applied yet.
  FirstRevision(const MemberContext& member, std::string data_dir);

  // Returns the revision that a client means by `revision`. Thread-safe.
  int64_t Resolve(int64_t revision) const {
    return revision == announced_ ? raised_.load() : revision;
  }

 private:
  bool WantsEvents() override { return is_unchanged_; }
  void OnEvent(const storage::EventView& /*event*/) override { is_unchanged_ = false; }
  void OnApplied(const storage::AppliedState& state, const ApplyEffects& effects,
                 bool events) override;
  void OnReplaced(const storage::AppliedState& /*state*/) override { is_unchanged_ = false; }

  const std::string data_dir_;
  int64_t announced_ = 0;  // 0 if there is none.
  std::atomic<int64_t> raised_ = 0;
  bool is_unchanged_ = false;  // The store is still at that revision. For the apply thread.
};

}  // namespace holdfast::server
