"""The soak test: a cluster under more load than it can serve. See ../README.md."""
