"""A simulated disk that ignores case and preserves it, as the default volumes of macOS and Windows do."""

from harness.sim.disk import MemoryDisk


class CaseInsensitiveDisk(MemoryDisk):
    def _spelled(self, path):
        """Return the path with each existing name as it was created."""
        if super()._find(path) is not None:
            return path
        found = ""
        for name in filter(None, path.split("/")):
            names = getattr(super()._find(found or "/"), "entries", ())
            found += "/" + next((one for one in names if one.lower() == name.lower()), name)
        return found or "/"

    def _find(self, path):
        node = super()._find(path)
        return super()._find(self._spelled(path)) if node is None else node

    def make_dirs(self, path):
        super().make_dirs(self._spelled(path))

    def rename(self, source, target):
        super().rename(self._spelled(source), self._spelled(target))

    def unlink(self, path):
        super().unlink(self._spelled(path))

    def remove_dir(self, path):
        super().remove_dir(self._spelled(path))
