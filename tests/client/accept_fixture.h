// A fixture for the tests of approvals, which let an intended change pass a mirror's guards
// (Changes K1). `holdfastctl accept`, a rollback and an undo each create one. The mirror runs in
// virtual time, and its fake member responds to each report of a rejection with the approvals.
//
// A mirror is a client's local copy of a prefix. Its guards reject an update that deletes too many
// keys or grows the prefix too much.
#pragma once

#include <string>
#include <vector>

#include "tests/client/guarded_fixture.h"

namespace holdfast::test {

// Within this time, a mirror that has rejected an update has polled for approvals.
inline constexpr absl::Duration kApprovalPollTime = absl::Seconds(2);

class AcceptTest : public GuardedTest {
 protected:
  AcceptTest() {
    store_ = {{"/a/file", ValueOfSize(20'000)}};
    uplinks_->on_report = [this](Line& to, const v1::ReportRequest& request) {
      v1::ReportResponse response;
      for (const v1::PrefixReport& report : request.prefixes()) {
        for (const v1::Acceptance& approval : approvals_) {
          // The prefix is not checked, because all mirrors of a client share one response.
          if (report.refused_revision() != 0 && approval.last_revision() > report.revision()) {
            *response.add_accepted() = approval;
          }
        }
      }
      scheduler_->Post([sink = to.sink, number = to.number, response] {
        if (const auto set = sink.lock()) set->OnReportAnswer(number, response);
      });
    };
  }

  // Simulates `holdfastctl accept`, which uses up a revision and approves all changes under
  // `prefix` so far. No time passes.
  void Accept(const std::string& prefix = "/a/") { AddApproval(prefix, 0, ++revision_); }
  // Commits `changes`, and approves all revisions so far. No time passes. `changes` are pairs of
  // key and value, and an empty value deletes its key.
  void Rollback(const Records& changes) {
    Commit(changes, absl::ZeroDuration());
    AddApproval("/a/", 0, revision_);
  }
  // Commits `changes`, and approves only their revision. No time passes.
  void Undo(const Records& changes) {
    Commit(changes, absl::ZeroDuration());
    AddApproval("/a/", revision_, revision_);
  }
  // Approves the changes under `prefix` from revision `first` to `last`, inclusive.
  void AddApproval(const std::string& prefix, uint64_t first, uint64_t last) {
    v1::Acceptance& approval = approvals_.emplace_back();
    approval.set_prefix(prefix);
    approval.set_first_revision(first);
    approval.set_last_revision(last);
    approval.set_incarnation(incarnation_);
  }

  // Adds keys to the fake store without a revision or an event. Existing keys keep their values.
  void Add(const Records& records) { store_.insert(records.begin(), records.end()); }
  // Breaks the connection and advances the revision, so that the mirror needs a full sync, in which
  // it loads the whole prefix again. Then lets 3 s pass.
  void Reload() {
    ++revision_;
    FailWatch(line(), absl::UnavailableError("gone"));
    scheduler_->Advance(absl::Seconds(3));
  }
  // Lets kApprovalPollTime pass, and returns whether the mirror serves the store's newest data.
  bool ServesNewestAfterPoll() {
    scheduler_->Advance(kApprovalPollTime);
    return ServesNewest();
  }
  // Returns the message with which the mirror explains its rejection of an update.
  std::string RejectionReason() { return std::string(mirror().status().refused_why.message()); }
  // Lets `time` pass, and returns how many reports the mirror sent meanwhile.
  size_t ReportsIn(absl::Duration time) {
    const size_t before = line().reports.size();
    scheduler_->Advance(time);
    return line().reports.size() - before;
  }

  std::vector<v1::Acceptance> approvals_;
};

}  // namespace holdfast::test
