//! Capitalizes and punctuates the summary of a finding.

/// The words of our own with which a summary can start. Any other word may be a name.
const OPENINGS: &str = "a,agent,all,an,another,callers,calls,cannot,certificate,checks,connections,\
    every,gateway,gossip,in,it,its,last,mesh,nearly,no,node,none,not,nothing,on,one,only,peering,\
    reachability,requests,responses,server,sidecar,sidecars,some,stray,the,there,these,this,\
    through,tunnels,two,upstream";
/// The words that follow a name, as in `gateway is not exported` and `server to db`.
const AFTER_NAME: &str = "and,calls,can,cannot,does,exports,gets,has,hides,in,is,may,on,reports,\
    runs,to,uses,was";
/// The openings after which those words are no sign of a name.
const PHRASES: &str = "all calls ,calls to ,connections to ,it ,its ,no calls ,nothing ,\
    dials to ,requests to ,some calls ,the ,there ";

/// Turns a summary into a sentence. A first word that may be a name keeps its case.
pub fn sentence(summary: &str) -> String {
    let mut text = summary.trim_end().to_owned();
    let mut words = summary.split(' ');
    let first = words.next().unwrap_or_default();
    let second = words.next().unwrap_or_default();
    let is_subject = second.starts_with('(') || AFTER_NAME.split(',').any(|it| it == second);
    let is_ours = PHRASES.split(',').any(|it| summary.starts_with(it))
        || (!is_subject && OPENINGS.split(',').any(|it| it == first));
    if let Some(letter) = text.get_mut(..1).filter(|_| is_ours) {
        letter.make_ascii_uppercase();
    }
    if !text.is_empty() && !text.ends_with(['.', ':', '?', '!']) {
        text.push('.');
    }
    text
}
