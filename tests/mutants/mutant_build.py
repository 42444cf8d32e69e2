"""Links programs of the ordinary build with some of their source files replaced.

The build compiles dozens of sources as one unit (cmake/units.cmake), which is too slow to repeat
for each mutant. So a unit with mutated files is split once into those files and the rest, and each
mutant then compiles only its own files. These objects are linked before the archives, so the linker
never takes the original unit.
"""

import pathlib
import re
import shlex
import subprocess

SOURCE_DIR = pathlib.Path(__file__).resolve().parents[2]


class BuildError(Exception):
    """The compiler or the linker has failed, or a program does not contain a mutated file."""


def run(command, cwd):
    done = subprocess.run(command, cwd=cwd, capture_output=True, text=True)
    if done.returncode != 0:
        raise BuildError(f"{shlex.join(command)}\n{done.stdout}{done.stderr}")
    return done.stdout


def read_source(file):
    return (SOURCE_DIR / file).read_text()


def argument(command, option):
    return command[command.index(option) + 1]


def with_arguments(command, arguments):
    """Returns the command with other values for the options in `arguments`."""
    return [str(arguments.get(before, word)) for before, word in zip(["", *command], command)]


class Program:
    """A program that has been built, and in which `files` can be replaced."""

    def __init__(self, name, files, build_dir):
        self.name, self.build_dir = name, build_dir
        *steps, link = run(["ninja", "-t", "commands", name], build_dir).splitlines()
        self._link = shlex.split(link.removeprefix(": && ").removesuffix(" && :"))
        self._commands = {}  # The compiler's command for each part.
        self._split_objects = set()
        # The text of each part. A part is one of `files`, or the rest of a unit.
        self.parts = {}
        for step in steps:
            if re.search(r" -c \S+\.cc$", step):
                self._split(shlex.split(step), files)
        if missing := files - self.parts.keys():
            raise BuildError(f"{name} does not contain {', '.join(sorted(missing))}")

    def _split(self, command, files):
        source = (self.build_dir / argument(command, "-c")).resolve()
        if source.parent == self.build_dir / "units":
            sources = re.findall(r'#include "(.*)"', source.read_text())
        else:
            sources = [file for file in files if SOURCE_DIR / file == source]
        parts = {file: read_source(file) for file in sources if file in files}
        if not parts:
            return
        if rest := [file for file in sources if file not in files]:
            parts[f"units/{source.name}"] = "".join(f'#include "{file}"\n' for file in rest)
        self.parts.update(parts)
        self._commands.update(dict.fromkeys(parts, command))
        self._split_objects.add(argument(command, "-o"))

    def compile(self, part, text, out_dir):
        """Compiles `text` in the place of the part, and returns the object."""
        source = out_dir / part
        source.parent.mkdir(parents=True, exist_ok=True)
        source.write_text(text)
        out = source.with_suffix(".o")
        command = with_arguments(self._commands[part],
                                 {"-c": source, "-o": out, "-MT": out, "-MF": f"{out}.d"})
        # A planted bug may leave a variable unused. The original's directory is searched last,
        # because it may have a header with the name of a system header.
        run([*command, "-w", "-idirafter", str((SOURCE_DIR / part).parent)], self.build_dir)
        return out

    def link(self, objects, out_dir):
        """Links the program from an object for each part, and returns its path."""
        out = out_dir / self.name
        command = [word for word in self._link if word not in self._split_objects]
        at = command.index("-o")
        command[at:at + 2] = [*map(str, objects.values()), "-o", str(out)]
        run(command, self.build_dir)
        return out
