#include "deploy/manual/man_page.h"

#include <algorithm>
#include <map>
#include <set>
#include <string_view>

#include <fmt/format.h>
#include <fmt/ranges.h>

#include "absl/strings/ascii.h"
#include "absl/strings/str_split.h"
#include "base/user_text.h"
#include "deploy/manual/declared.h"

namespace holdfast::manual {
namespace {

// If a command shares more options than this with an earlier one, it refers to that command instead
// of repeating them.
constexpr size_t kRepeatedMax = 5;

// Escapes text so that groff prints it literally. The result contains no request or escape sequence
// of the input, and no character that groff would make typographic, which would break searching and
// pasting into a shell.
std::string Escaped(std::string_view text) {
  static const std::map<char, std::string_view> kEscapes = {
      {'\\', "\\e"},  {'-', "\\-"},   {'\'', "\\(aq"}, {'"', "\\(dq"},
      {'`', "\\(ga"}, {'^', "\\(ha"}, {'~', "\\(ti"}};
  std::string escaped;
  for (const char c : text) {
    if (c == '.' && (escaped.empty() || escaped.back() == '\n')) escaped += "\\&";
    const auto it = kEscapes.find(c);
    escaped += it == kEscapes.end() ? std::string_view(&c, 1) : it->second;
  }
  return escaped;
}

std::string Bold(std::string_view text) { return fmt::format("\\fB{}\\fR", Escaped(text)); }
std::string Italic(std::string_view text) { return fmt::format("\\fI{}\\fR", Escaped(text)); }

std::string Item(std::string_view tag, std::string_view text) {
  return fmt::format(".TP\n{}\n{}\n", tag, text);
}

bool IsIndented(std::string_view line) { return line.starts_with(' '); }

// Splits a line such as "  0  done" into a name and, after at least two blanks, its description.
std::pair<std::string_view, std::string_view> NameAndText(std::string_view line) {
  line = base::Trim(line);
  const size_t gap = line.find("  ");
  if (gap == std::string_view::npos || line.find(' ') != gap) return {};
  return {line.substr(0, gap), base::Trim(line.substr(gap))};
}

// Formats indented lines as a list if each has a name and a description, and otherwise verbatim.
std::string FormatIndented(const std::vector<std::string>& lines) {
  const bool list = std::ranges::all_of(
      lines, [](std::string_view line) { return !NameAndText(line).first.empty(); });
  std::string page;
  if (list) {
    for (const std::string_view line : lines) {
      const auto [name, text] = NameAndText(line);
      page += Item(Bold(name), Escaped(text));
    }
    return page;
  }
  page = ".PP\n.nf\n";
  for (const std::string_view line : lines) {
    page += Escaped(line) + "\n";
  }
  return page + ".fi\n";
}

// Formats text from --help, which consists of paragraphs and indented lines.
std::string FormatHelpText(const std::string& text) {
  const std::vector<std::string> lines = absl::StrSplit(text, '\n');
  std::string page;
  for (size_t i = 0; i < lines.size();) {
    if (lines[i].empty()) {
      ++i;
      continue;
    }
    size_t end = i;
    if (IsIndented(lines[i])) {
      for (size_t at = i; at < lines.size() && (lines[at].empty() || IsIndented(lines[at])); ++at) {
        if (!lines[at].empty()) end = at + 1;
      }
      page += FormatIndented({lines.begin() + i, lines.begin() + end});
    } else {
      if (!page.empty()) page += ".PP\n";
      for (; end < lines.size() && !lines[end].empty() && !IsIndented(lines[end]); ++end) {
        page += Escaped(lines[end]) + "\n";
      }
    }
    i = end;
  }
  return page;
}

struct Part {
  std::string heading;  // For example "Exit codes:". Empty for the text before the first heading.
  std::string text;
};

// Splits a footer at its headings. A heading is a line that ends in a colon and is followed by
// indented lines.
std::vector<Part> PartsOf(const std::string& footer) {
  std::vector<Part> parts;
  const std::vector<std::string> lines = absl::StrSplit(footer, '\n');
  for (size_t i = 0; i < lines.size(); ++i) {
    const bool heading = !IsIndented(lines[i]) && lines[i].ends_with(':') && i + 1 < lines.size() &&
                         IsIndented(lines[i + 1]);
    if (heading || parts.empty()) parts.emplace_back();
    (heading ? parts.back().heading : parts.back().text) += heading ? lines[i] : lines[i] + "\n";
  }
  std::erase_if(parts, [](const Part& part) { return base::Trim(part.text).empty(); });
  return parts;
}

std::string SectionName(const Part& part) {
  if (part.heading.empty()) return "NOTES";
  if (part.heading == "Exit codes:") return "EXIT STATUS";
  return absl::AsciiStrToUpper(part.heading.substr(0, part.heading.size() - 1));
}

std::string Section(std::string_view name, std::string_view text) {
  return text.empty() ? "" : fmt::format(".SH {}\n{}", Escaped(name), text);
}

std::string Joined(const std::set<CLI::Option*>& options) {
  std::set<std::string> names;  // Sorts by name, because `options` is ordered by address.
  for (const CLI::Option* option : options) names.insert(option->get_name());
  return fmt::format("{}", fmt::join(names, ", "));
}

// Returns the details that --help shows between an option's name and its description.
std::string OptionDetails(const CLI::Option& option) {
  std::vector<std::string> details;
  const bool many = option.get_expected_max() >= CLI::detail::expected_max_vector_size;
  if (option.get_required()) details.emplace_back("required");
  if (std::string value = option.get_default_str(); HasValue(option) && !value.empty()) {
    if (many && value.starts_with('[')) value = value.substr(1, value.size() - 2);
    details.push_back("default: " + value);
  }
  if (many && option.nonpositional()) details.emplace_back("may be given more than once");
  if (!option.get_envname().empty()) details.push_back("environment: " + option.get_envname());
  if (!option.get_needs().empty()) details.push_back("only with " + Joined(option.get_needs()));
  if (!option.get_excludes().empty())
    details.push_back("not with " + Joined(option.get_excludes()));
  return details.empty() ? "" : fmt::format(" ({})", fmt::join(details, "; "));
}

std::string TypeOf(const CLI::Option& option) {
  const std::vector<std::string> words = WordsOf(option);
  return words.empty() ? option.get_type_name() : fmt::format("{}", fmt::join(words, "|"));
}

std::string Entry(const CLI::Option& option) {
  std::string tag;
  if (option.nonpositional()) {
    for (const std::string& name : NamesOf(option)) tag += (tag.empty() ? "" : ", ") + Bold(name);
    if (MayLackValue(option)) {
      tag += fmt::format("[={}]", Italic(TypeOf(option)));
    } else if (HasValue(option)) {
      tag += " " + Italic(TypeOf(option));
    }
  } else {
    tag = Italic(CLI::Formatter().make_option_usage(&option));
  }
  return Item(tag, Escaped(option.get_description() + OptionDetails(option)));
}

// Returns what --help shows after the command's name, such as "[OPTIONS] KEY".
std::string UsageOf(const CLI::App& command) {
  const std::string usage = CLI::Formatter().make_usage(&command, "");
  return std::string(base::Trim(usage.substr(usage.find(':') + 1)));
}

class Commands {
 public:
  explicit Commands(const CLI::App& app) : app_(app), footer_(app.get_footer()) {
    if (!CommandsOf(app).empty() && app.get_fallthrough()) {
      page_ = "The options above may also follow a command.\n";
    }
    for (const CLI::App* command : CommandsOf(app)) Add(*command);
  }

  const std::string& page() const { return page_; }

 private:
  void Add(const CLI::App& command) {
    const std::string name = FullName(command).substr(app_.get_name().size() + 1);
    page_ += fmt::format(".SS {} {}\n{}", Bold(name), Escaped(UsageOf(command)),
                         FormatHelpText(command.get_description()));
    for (const CLI::Option* option : PositionalsOf(command)) page_ += Entry(*option);
    AddOptions(command, name);
    for (const Part& part : PartsOf(command.get_footer())) {
      // Skips text that is already in the program's own footer, which most commands repeat.
      if (footer_.find(base::Trim(part.text)) != std::string::npos) continue;
      page_ += ".PP\n" + FormatHelpText(part.heading + "\n" + part.text);
    }
    for (const CLI::App* below : CommandsOf(command)) Add(*below);
  }

  void AddOptions(const CLI::App& command, const std::string& name) {
    // Maps an earlier command to the names of the shared options, in bold.
    std::map<std::string, std::vector<std::string>> elsewhere;
    // Each entry, and the first command that lists it.
    std::vector<std::pair<std::string, std::string>> entries;
    for (const CLI::Option* option : OptionsOf(command)) {
      if (option == command.get_help_ptr()) continue;
      const std::string entry = Entry(*option);
      const std::string& where = written_.try_emplace(entry, name).first->second;
      entries.emplace_back(entry, where);
      if (where != name) elsewhere[where].push_back(Bold(NamesOf(*option).back()));
    }
    std::erase_if(elsewhere, [](const auto& item) { return item.second.size() <= kRepeatedMax; });
    for (const auto& [entry, where] : entries) {
      if (!elsewhere.contains(where)) page_ += entry;
    }
    for (const auto& [where, names] : elsewhere) {
      page_ += fmt::format(".PP\nSame as for {}: {}.\n", Bold(where), fmt::join(names, ", "));
    }
  }

  const CLI::App& app_;
  const std::string footer_;
  // Maps an option's entry to the first command that lists it.
  std::map<std::string, std::string> written_;
  std::string page_;
};

}  // namespace

std::string ManPage(const CLI::App& app, const ManPageInfo& info) {
  const std::string& name = app.get_name();
  const std::string about = app.get_description();
  std::string_view summary = std::string_view(about).substr(0, about.find('\n'));
  if (summary.ends_with('.')) summary.remove_suffix(1);

  std::string options;
  for (const CLI::Option* option : OptionsOf(app)) options += Entry(*option);
  std::string files;
  for (const auto& [path, text] : info.files) files += Item(Italic(path), Escaped(text));
  std::vector<std::string> others;
  for (const std::string& page : info.see_also) {
    const size_t open = page.find('(');
    others.push_back(Bold(page.substr(0, open)) + page.substr(open));
  }

  std::string page = fmt::format(
      ".\\\" Made from what {0} --help is made from.\n"
      ".TH {1} {2} \"\" \"Holdfast {3}\"\n"
      ".nh\n.ad l\n",  // Disables hyphenation and justification, so that names stay intact.
      name, Escaped(absl::AsciiStrToUpper(name)), info.section, info.version);
  page += Section("NAME", fmt::format("{} \\- {}\n", Escaped(name), Escaped(summary)));
  page += Section("SYNOPSIS", fmt::format("{} {}\n", Bold(name), Escaped(UsageOf(app))));
  page += Section("DESCRIPTION", FormatHelpText(about));
  page += Section("OPTIONS", options);
  page += Section("COMMANDS", Commands(app).page());
  for (const Part& part : PartsOf(app.get_footer())) {
    page += Section(SectionName(part), FormatHelpText(part.text));
  }
  page += Section("FILES", files);
  if (!others.empty()) page += Section("SEE ALSO", fmt::format("{}\n", fmt::join(others, ", ")));
  return page;
}

}  // namespace holdfast::manual
