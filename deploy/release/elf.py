"""Reads and edits the linking information of 64-bit ELF files, where patchelf cannot."""

import re
import struct
from collections.abc import Iterator
from pathlib import Path
from typing import NamedTuple

DYNAMIC_SYMBOLS, DEFINED_VERSIONS, NEEDED_VERSIONS = 11, 0x6FFFFFFD, 0x6FFFFFFE
VERSIONS_OF_THE_MACHINE = re.compile(r"(GLIBC|GCC)_")


class Version(NamedTuple):
    """An entry for a symbol version, with the positions of its fields in the file."""

    name: str
    hash_at: int
    name_index_at: int
    name_at: int


def elf_hash(name: str) -> int:
    value = 0
    for byte in name.encode():
        value = (value << 4) + byte
        value = (value ^ (value & 0xF0000000) >> 24) & 0x0FFFFFFF
    return value


class Elf:
    """A file's content. Changes reach the file with save()."""

    def __init__(self, file: Path) -> None:
        self._file, self._data = file, bytearray(file.read_bytes())
        if self._data[:6] != b"\x7fELF\2\1":
            raise SystemExit(f"{file} is not a 64-bit little-endian ELF file")
        table, header_size, headers = self._read("40xQ10xHH", 0)
        self._sections = [self._read("4xI16xQQII", table + number * header_size)
                          for number in range(headers)]

    def save(self) -> None:
        self._file.write_bytes(self._data)

    def _read(self, layout: str, at: int) -> tuple[int, ...]:
        return struct.unpack_from(f"<{layout}", self._data, at)

    def _entries(self, section: int) -> Iterator[tuple[int, int]]:
        """Yields the position of each entry of a version section, and that of its strings."""
        for kind, at, _, strings, count in self._sections:
            for _ in range(count if kind == section else 0):
                yield at, self._sections[strings][1]
                at += self._read("I", at + (16 if kind == DEFINED_VERSIONS else 12))[0]

    def _version(self, hash_at: int, name_index_at: int, strings: int) -> Version:
        name_at = strings + self._read("I", name_index_at)[0]
        name = self._data[name_at:self._data.index(0, name_at)].decode()
        return Version(name, hash_at, name_index_at, name_at)

    def needed_versions(self) -> Iterator[list[Version]]:
        """Yields the versions that the file needs, in a list for each library."""
        for at, strings in self._entries(NEEDED_VERSIONS):
            count, step = self._read("2xH4xI", at)
            versions = []
            for _ in range(count):
                at += step
                versions.append(self._version(at, at + 8, strings))
                step = self._read("I", at + 12)[0]
            yield versions

    def defined_versions(self) -> Iterator[Version]:
        is_the_soname = 1
        for at, strings in self._entries(DEFINED_VERSIONS):
            flags, name = self._read("2xH8xI", at)
            if not flags & is_the_soname:
                yield self._version(at + 8, at + name, strings)

    def replace_version(self, old: Version, new: Version) -> None:
        for to, source in ((old.hash_at, new.hash_at), (old.name_index_at, new.name_index_at)):
            self._data[to:to + 4] = self._data[source:source + 4]

    def make_versions_private(self) -> None:
        """Renames versions such as OPENSSL_3.0.0 to oPENSSL_3.0.0, both where they are defined and
        where they are needed. A symbol then never binds to another copy of its library."""
        needed = [version for versions in self.needed_versions() for version in versions]
        for version in [*self.defined_versions(), *needed]:
            if not VERSIONS_OF_THE_MACHINE.match(version.name):
                name = version.name[0].swapcase() + version.name[1:]
                self._data[version.name_at] = ord(name[0])
                struct.pack_into("<I", self._data, version.hash_at, elf_hash(name))

    def make_unique_symbols_weak(self) -> None:
        """The loader would share a GNU_UNIQUE symbol with every other copy of the library."""
        unique, weak, symbol_size = 10, 2, 24
        for kind, start, size, _, _ in self._sections:
            if kind != DYNAMIC_SYMBOLS:
                continue
            for info in range(start + 4, start + size, symbol_size):
                if self._data[info] >> 4 == unique:
                    self._data[info] = weak << 4 | self._data[info] & 15

    def forget_directory(self, directory: Path) -> None:
        """Replaces a directory's name by one of the same length that cannot exist."""
        name = bytes(directory)
        self._data = self._data.replace(name, b"/dev/null".ljust(len(name), b"/")[:len(name)])


def newest_needed(files: list[Path], library: str) -> tuple[int, ...]:
    """Returns the newest version of GLIBC or GCC that the files need. A version without a number,
    such as GLIBC_ABI_DT_RELR, counts as newer than all."""
    numbers = [version.name.removeprefix(f"{library}_")
               for file in files for versions in Elf(file).needed_versions()
               for version in versions if version.name.startswith(f"{library}_")]
    return max((tuple(map(int, number.split("."))) if number[0].isdigit() else (999,)
                for number in numbers), default=())
