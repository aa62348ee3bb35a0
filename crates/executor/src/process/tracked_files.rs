//! Saves and restores the tracked files of a checkout, as trees in its repository.
//!
//! Invariants: saving uses an index of its own, so it cannot disturb a parallel step. Restoring removes no file.

use escapement_actors::ports::AttemptEnd;

use super::checkout::Checkout;

/// Prints the tree of the index and that of the tracked files. It prints nothing if the index has conflicts.
const SAVE: &str = r#"export GIT_INDEX_FILE="$PWD/.git/index.escapement-$1"
cp -p .git/index "$GIT_INDEX_FILE" && index=$(git write-tree) && git add -u && files=$(git write-tree) && echo "$index $files"
rm -f "$GIT_INDEX_FILE""#;

/// Takes the commit that was checked out at the time, and the two trees. They are merged with `HEAD`, because what was pulled
/// or pushed since then stays. It prints nothing if both have changed the same file.
const RESTORE: &str = r#"base=$1
merged() (
    export GIT_INDEX_FILE="$PWD/.git/index.escapement"
    rm -f "$GIT_INDEX_FILE"
    git read-tree -i -m --aggressive "$base" HEAD "$1" && git write-tree
)
index=$(merged "$2") && files=$(merged "$3") && git read-tree --reset "$files" && git checkout-index -a -f -u &&
    git read-tree --reset "$index" && echo restored
rm -f .git/index.escapement"#;

impl Checkout<'_> {
    /// Saves the index and the tracked files, and returns their trees. `step` distinguishes parallel callers.
    pub(super) async fn save_files(&self, step: &str) -> Result<Option<String>, AttemptEnd> {
        self.run_script(SAVE, &[step]).await
    }

    /// Returns to what [`Self::save_files`] found at a commit, and returns whether that was possible.
    pub(super) async fn restore_files(&self, commit: &str, trees: &str) -> Result<bool, AttemptEnd> {
        let arguments = Vec::from_iter([commit].into_iter().chain(trees.split(' ')));
        Ok(self.run_script(RESTORE, &arguments).await?.is_some())
    }

    /// Returns the last line of a script's output. As an alias, it costs one launch, and needs no other program to be allowed.
    async fn run_script(&self, script: &str, arguments: &[&str]) -> Result<Option<String>, AttemptEnd> {
        let alias = format!("alias.escapement=!run() {{\n{script}\ntrue\n}}; run 2>/dev/null");
        Ok(self.git(&[&["-c", alias.as_str(), "escapement"], arguments].concat()).await?.pop())
    }
}
