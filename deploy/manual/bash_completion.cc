#include "deploy/manual/bash_completion.h"

#include <algorithm>
#include <string_view>

#include <fmt/format.h>
#include <fmt/ranges.h>

#include "absl/strings/str_join.h"
#include "absl/strings/str_replace.h"
#include "deploy/manual/declared.h"

namespace holdfast::manual {
namespace {

// The start of the script, which the cases follow. PROGRAM and FUNCTION are placeholders.
constexpr char kHead[] = R"(# Completion of PROGRAM in bash, made from what its --help is made from.

# Sets what may stand behind a command, or fails if there is no such command. An option that has a
# value ends in = and the words that the value may be; one that may lack it stands there without, too.
_FUNCTION_table() {
    case $1 in
)";

constexpr char kTail[] = R"(        *) return 1 ;;
    esac
}

_FUNCTION() {
    local -a words=() commands=() options=() candidates=()
    local files= command='PROGRAM' option= word entry i
    local line=${COMP_LINE:0:COMP_POINT}
    COMPREPLY=()

    # Bash breaks words at = and : too. Here a new one begins behind a blank only.
    for ((i = 0; i <= COMP_CWORD; i++)); do
        if [[ $i == 0 || $line == [[:blank:]]* ]]; then
            words+=('')
            line=${line#"${line%%[![:blank:]]*}"}
        fi
        if ((i < COMP_CWORD)); then
            words[-1]+=${COMP_WORDS[i]}
            line=${line#"${COMP_WORDS[i]}"}
        else
            words[-1]+=$line
        fi
    done

    # What stands before: which command it is, and whether a value comes next.
    _FUNCTION_table "$command"
    for word in "${words[@]:1:${#words[@]}-2}"; do
        if [[ $option ]]; then
            option=
        elif [[ $word == -- ]]; then
            return 0
        elif [[ $word == -* ]]; then
            for entry in "${options[@]}"; do
                [[ $entry == "$word" ]] && break
                [[ $entry == "$word="* ]] && option=$word && break
            done
        elif _FUNCTION_table "$command $word"; then
            command+=" $word"
        fi
    done

    word=${words[-1]}
    if [[ ! $option && $word == -*=* ]]; then
        option=${word%%=*}
        word=${word#*=}
    fi
    if [[ $option ]]; then
        for entry in "${options[@]}"; do
            [[ $entry == "$option="* ]] && IFS=, read -ra candidates <<<"${entry#*=}"
        done
    elif [[ $word == -* || (${#commands[@]} == 0 && ! $files) ]]; then
        candidates=("${options[@]%%=*}")
    else
        candidates=("${commands[@]}")
    fi
    for entry in "${candidates[@]}"; do
        [[ $entry == "$word"* ]] && COMPREPLY+=("$entry")
    done
    # Where only these words may stand, a file name would be wrong.
    if [[ ${#candidates[@]} != 0 && ($option || $word == -* || ! $files) ]]; then
        compopt +o default
    fi
    return 0
}

complete -o default -F _FUNCTION 'PROGRAM'
)";

std::string Quoted(const std::string& word) {
  return "'" + absl::StrReplaceAll(word, {{"'", "'\\''"}}) + "'";
}

std::string Array(const std::vector<std::string>& words) {
  std::vector<std::string> quoted;
  quoted.reserve(words.size());
  for (const std::string& word : words) quoted.push_back(Quoted(word));
  return fmt::format("({})", fmt::join(quoted, " "));
}

// Returns the options of a command, including those of its parents that may also follow it.
std::vector<std::string> OptionEntries(const CLI::App& command, const OptionWords& words) {
  std::vector<std::string> entries;
  const auto add = [&entries](std::string entry) {
    if (std::ranges::find(entries, entry) == entries.end()) entries.push_back(std::move(entry));
  };
  for (const CLI::App* at = &command; at != nullptr;
       at = at->get_fallthrough() ? at->get_parent() : nullptr) {
    for (const CLI::Option* option : OptionsOf(*at)) {
      for (const std::string& name : NamesOf(*option)) {
        const auto known = words.find(name);
        if (!HasValue(*option) || MayLackValue(*option)) add(name);
        if (!HasValue(*option)) continue;
        add(name + "=" +
            absl::StrJoin(known == words.end() ? WordsOf(*option) : known->second, ","));
      }
    }
  }
  return entries;
}

void AddCases(const CLI::App& command, const OptionWords& words, std::string* script) {
  std::vector<std::string> names;
  for (const CLI::App* below : CommandsOf(command)) names.push_back(below->get_name());
  *script += fmt::format(
      "        {})\n            commands={}\n            options={}\n            files={}\n"
      "            ;;\n",
      Quoted(FullName(command)), Array(names), Array(OptionEntries(command, words)),
      PositionalsOf(command).empty() ? "" : "yes");
  for (const CLI::App* below : CommandsOf(command)) AddCases(*below, words, script);
}

}  // namespace

std::string BashCompletion(const CLI::App& app, const OptionWords& words) {
  const std::string& program = app.get_name();
  const auto filled = [&program](std::string_view text) {
    return absl::StrReplaceAll(
        {text.data(), text.size()},
        {{"PROGRAM", program}, {"FUNCTION", absl::StrReplaceAll(program, {{"-", "_"}})}});
  };
  std::string script = filled(kHead);
  AddCases(app, words, &script);
  return script + filled(kTail);
}

}  // namespace holdfast::manual
