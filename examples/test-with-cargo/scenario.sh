cargo_example test crash
