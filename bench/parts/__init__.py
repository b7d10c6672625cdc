"""One module for each subject. `index` lists their parts."""
