python3 -B -m pytest --verbose -p no:cacheprovider
