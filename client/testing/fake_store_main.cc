// holdfast-fake-store: a FakeStore for the tests of services in other languages, driven by lines.
//
//   $ holdfast-fake-store --members 1
//   listening 127.0.0.1:40123
//   > put /config/limits rps=100
//   ok 2
//
// It says `ok`, with a result if there is one, or `error` and why, to each line of its standard
// input, and ends when that does.
#include <functional>
#include <iostream>
#include <map>
#include <memory>
#include <set>
#include <sstream>
#include <string>

#include "absl/strings/numbers.h"
#include "absl/strings/str_join.h"
#include "absl/time/time.h"
#include "holdfast/testing/fake_store.h"

namespace holdfast::testing {
namespace {

// The words of one line; a value may hold spaces and is the rest of it.
class Line {
 public:
  explicit Line(const std::string& line) : words_(line) {}
  std::string Word() {
    std::string word;
    words_ >> word;
    return word;
  }
  std::string Rest() {
    std::string rest;
    std::getline(words_ >> std::ws, rest);
    return rest;
  }
  int Number(int otherwise) {
    int number = otherwise;
    const std::string word = Word();
    return word.empty() || !absl::SimpleAtoi(word, &number) ? otherwise : number;
  }

 private:
  std::istringstream words_;
};

// What each word does; gives what is said behind "ok".
using CommandTable = std::map<std::string, std::function<std::string(Line&)>>;

CommandTable UserCommands(FakeStore* store) {
  // A name that is misspelt must not end the process.
  const auto users = std::make_shared<std::set<std::string>>();
  const auto of_user = [users](auto action) {
    return [users, action](Line& line) -> std::string {
      const std::string user = line.Word();
      return users->contains(user) ? action(user, line) : "no such user";
    };
  };
  const auto set = [store, users](Line& line) {
    const std::string user = line.Word();
    users->insert(user);
    store->SetUser(user, line.Rest());
    return "";
  };
  const auto remove = [store, users](const std::string& user, Line&) {
    users->erase(user);
    store->DeleteUser(user);
    return "";
  };
  const auto permit = [store](const std::string& user, Line& line) {
    using enum FakeStore::Access;
    const std::string word = line.Word();
    if (word != "none" && word != "read" && word != "readwrite")
      return "not none, read or readwrite";
    store->Permit(user, line.Word(), word == "none" ? kNone : word == "read" ? kRead : kReadWrite);
    return "";
  };
  const auto token = [store](const std::string& user, Line&) { return store->IssueToken(user); };
  return {{"user", set},
          {"delete-user", of_user(remove)},
          {"permit", of_user(permit)},
          {"token", of_user(token)}};
}

CommandTable Commands(FakeStore* store) {
  const auto plain = [](auto action) {
    return [action](Line&) {
      action();
      return std::string();
    };
  };
  const auto fault = [store](auto inject) {
    return [store, inject](Line& line) {
      const FaultInjector::Match match = {.method = line.Word()};
      inject(store->faults(), match, line.Number(1));
      return std::string();
    };
  };
  const auto yes = [](bool holds) { return std::string(holds ? "yes" : "no"); };
  return {
      {"put",
       [store](Line& line) {
         const std::string key = line.Word();
         return std::to_string(store->Put(key, line.Rest()));
       }},
      {"get",
       [store](Line& line) {
         const auto entry = store->Get(line.Word());
         return entry.has_value() ? entry->value : std::string("(none)");
       }},
      {"delete", [store](Line& line) { return std::to_string(store->Delete(line.Word())); }},
      {"delete-prefix",
       [store](Line& line) { return std::to_string(store->DeletePrefix(line.Word())); }},
      {"accept",
       [store](Line& line) {
         store->Accept(line.Word());
         return std::string();
       }},
      {"compact", plain([store] { store->Compact(); })},
      {"revision", [store](Line&) { return std::to_string(store->revision()); }},
      {"lose-quorum", plain([store] { store->LoseQuorum(); })},
      {"restore-quorum", plain([store] { store->RestoreQuorum(); })},
      {"stop", plain([store] { store->StopServing(); })},
      {"resume", plain([store] { store->ResumeServing(); })},
      {"hang", plain([store] { store->Hang(); })},
      {"unhang", plain([store] { store->Unhang(); })},
      {"break-watches", plain([store] { store->BreakWatches(); })},
      {"new-incarnation", plain([store] { store->NewIncarnation(); })},
      {"forget-sessions", plain([store] { store->ForgetSessions(); })},
      {"enable-auth", plain([store] { store->EnableAuth(); })},
      {"disable-auth", plain([store] { store->DisableAuth(); })},
      {"expire-tokens", plain([store] { store->ExpireTokens(); })},
      {"refuse-everybody", plain([store] { store->RefuseEverybody(); })},
      {"stop-refusing", plain([store] { store->StopRefusing(); })},
      {"age",
       [store](Line& line) -> std::string {
         absl::Duration age;
         if (!absl::ParseDuration(line.Word(), &age)) return "not a duration";
         store->SetAge(age);
         return "";
       }},
      {"lose-answer", fault([](FaultInjector& f, const auto& m, int n) { f.LoseAnswer(m, n); })},
      {"drop", fault([](FaultInjector& f, const auto& m, int n) { f.Drop(m, n); })},
      {"fail", fault([](FaultInjector& f, const auto& m, int n) {
         f.Fail(m, absl::InternalError("a fault that the test injected"), n);
       })},
      {"calls", [store](Line& line) { return std::to_string(store->calls(line.Word())); }},
      {"refused",
       [store](Line& line) -> std::string {
         const auto report = store->report(line.Word());
         if (!report.has_value() || report->refused_revision == 0) return "(none)";
         return std::to_string(report->refused_revision) + " " + report->refused_why;
       }},
      {"wait-watches",
       [store, yes](Line& line) { return yes(store->WaitForWatches(line.Number(1))); }},
      {"wait-calls",
       [store, yes](Line& line) {
         const std::string method = line.Word();
         return yes(store->WaitForCalls(method, line.Number(1)));
       }},
  };
}

int Main(int argc, char** argv) {
  FakeStore::Options options;
  if (argc == 3 && std::string(argv[1]) == "--members" &&
      absl::SimpleAtoi(argv[2], &options.members) && options.members > 0) {
    argc = 1;
  }
  if (argc != 1) {
    std::cerr << "usage: holdfast-fake-store [--members N]; it reads commands from standard input, "
                 "one per line\n";
    return 2;
  }
  FakeStore store(options);
  CommandTable commands = Commands(&store);
  commands.merge(UserCommands(&store));
  std::cout << "listening " << absl::StrJoin(store.endpoints(), ",") << std::endl;
  for (std::string text; std::getline(std::cin, text);) {
    Line line(text);
    const std::string word = line.Word();
    const auto it = commands.find(word);
    if (it == commands.end()) {
      std::cout << "error unknown command " << word << "; see docs/use/testing.md" << std::endl;
      continue;
    }
    const std::string result = it->second(line);
    std::cout << "ok" << (result.empty() ? "" : " ") << result << std::endl;
  }
  return 0;
}

}  // namespace
}  // namespace holdfast::testing

int main(int argc, char** argv) { return holdfast::testing::Main(argc, argv); }
