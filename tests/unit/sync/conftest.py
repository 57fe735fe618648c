"""These tests read Compose projects, so each runs in an empty folder, like the tests of `compose`."""

from tests.unit.compose.conftest import _project_folder as _project_folder
