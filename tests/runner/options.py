"""The options of this run. `main` sets them, and the stages read them."""

# The Cargo profile of the server and the packages under test.
profile = "release"
# Whether the long stages test the distributed binary instead of a build with that profile.
uses_artifacts = True
# The crates whose Rust tests run. Empty means all.
crates: list[str] = []
pytest_arguments: list[str] = []
# Whether every build runs clippy.
lints_in_builds = False
