//! `consul connect proxy`: the built-in sidecar, told by the agent what to do.

mod access;
mod agent_client;
mod authorizer;
mod errors;
mod from_flags;
mod log;
mod lookup;
mod pprof;
mod registration;
mod session;
mod watch;

use self::access::Access;
use self::agent_client::AgentClient;
use self::from_flags::{Described, upstream};
use self::registration::Registration;
use self::session::Whose;

use crate::client::flags::{ClientFlags, Groups};
use crate::client::tenancy;
use crate::goflag::FlagSet;
use crate::help::Page;
use crate::report::{Doing, Failure, Report};
use crate::system::interrupt::Interrupt;
use crate::verb::{Call, Verb};

pub(crate) struct Proxy {
    http: ClientFlags,
    log_level: String,
    log_json: bool,
    pprof_address: String,
    proxy_id: String,
    sidecar_for: String,
    service: String,
    service_address: String,
    listen: String,
    upstreams: Vec<String>,
    register: bool,
    register_id: String,
}

impl Default for Proxy {
    fn default() -> Self {
        Self {
            http: ClientFlags::default(),
            log_level: "INFO".to_owned(),
            log_json: false,
            pprof_address: String::new(),
            proxy_id: String::new(),
            sidecar_for: String::new(),
            service: String::new(),
            service_address: String::new(),
            listen: String::new(),
            upstreams: Vec::new(),
            register: false,
            register_id: String::new(),
        }
    }
}

impl Verb for Proxy {
    const PAGE: Page = Page {
        path: "connect proxy",
        synopsis: "Runs the built-in proxy beside a service",
        usage: &["[options]"],
        about: &[
            "Stands beside a service: lets in who may call it, over mutual TLS, and calls other \
             services for it, also those of peers. Runs until it is told to stop, and then lets \
             open connections end. The agent says what to do: for a sidecar that is registered \
             along with its service,",
            "$ consul connect proxy -sidecar-for web",
            "and without a registration by flags:",
            "$ consul connect proxy -service web -upstream db:9191 -upstream peer:east/api:9192",
        ],
    };

    fn flags<'a>(&'a mut self, set: &mut FlagSet<'a>) {
        self.http.bind(set, Groups::CSM);
        set.string(
            &mut self.sidecar_for,
            "sidecar-for",
            "The ID of the service instance whose registered sidecar this is. Environment: \
             CONNECT_SIDECAR_FOR.",
        );
        set.string(
            &mut self.proxy_id,
            "proxy-id",
            "The ID under which this proxy is registered. Environment: CONNECT_PROXY_ID.",
        );
        set.string(&mut self.service, "service", "The service for which it speaks.");
        set.string(
            &mut self.service_address,
            "service-addr",
            "Where that service listens, as host:port. Needed with -listen.",
        );
        set.string(
            &mut self.listen,
            "listen",
            "Where other proxies call, as host:port. Without it the proxy only calls.",
        );
        set.list(
            &mut self.upstreams,
            "upstream",
            "A service to call and the local port for it, as db:9191, db:127.0.0.1:9191 or \
             peer:NAME/db:9191; a prepared query as NAME.query:9191. May be given \
             several times.",
        );
        set.switch(
            &mut self.register,
            "register",
            "Register the proxy with the agent for as long as it runs. Needs -service and -listen.",
        );
        set.string(
            &mut self.register_id,
            "register-id",
            "The ID for -register. Default: the service's name with -proxy.",
        );
        set.string(
            &mut self.pprof_address,
            "pprof-addr",
            "Serve profiles of the proxy under /debug/pprof/ at this host:port, without \
             authentication.",
        );
        set.string(&mut self.log_level, "log-level", "trace, debug, info, warn or err.");
        set.switch(&mut self.log_json, "log-json", "Log in JSON.");
    }

    async fn run(self, call: &mut Call<'_>) -> Result<Report, Failure> {
        let variable = |typed: &str, name| match typed {
            "" => call.environment.variable(name).unwrap_or_default().to_owned(),
            typed => typed.to_owned(),
        };
        let proxy_id = variable(&self.proxy_id, "CONNECT_PROXY_ID");
        let sidecar_for = variable(&self.sidecar_for, "CONNECT_SIDECAR_FOR");
        let registration = self.registration()?;
        let pprof =
            from_flags::optional(&self.pprof_address, "0.0.0.0").doing("Invalid -pprof-addr")?;
        let whose = match (&*self.service, &*proxy_id, &*sidecar_for) {
            ("", "", "") => {
                let text = "Say whose proxy this is: with -sidecar-for, -proxy-id or -service";
                return Err(Failure::new(text));
            }
            ("", "", instance) => {
                Whose::Registered(lookup::sidecar_of(&call.client(&self.http)?, instance).await?)
            }
            ("", id, "") => Whose::Registered(id.to_owned()),
            (_, "", "") => Whose::Described(self.described(call)?.sidecar()),
            _ => {
                let text = "Only one of -sidecar-for, -proxy-id and -service can be given";
                return Err(Failure::new(text));
            }
        };
        log::start(&self.log_level, self.log_json)?;
        let mut interrupt = Interrupt::listen().doing("Error waiting for signals")?;
        let client = || call.client(&self.http);
        let access = Access::default();
        let session = Box::pin(async {
            tokio::select! {
                ended = session::run(&client, &whose, &access, &mut interrupt) => ended,
                failed = pprof::serve(pprof.as_ref()) => failed,
            }
        });
        match registration {
            None => session.await?,
            Some(registration) => {
                let agent = AgentClient::new(&client)?;
                tokio::select! {
                    ended = session => ended?,
                    () = registration.keep(agent, access.subscribe()) => {}
                }
                // Over a connection of its own: the other one may be in the middle of a request.
                registration.end(&client()?).await;
            }
        }
        Ok(Report::silent())
    }
}

impl Proxy {
    fn described(&self, call: &Call<'_>) -> Result<Described, Failure> {
        if !self.listen.is_empty() && self.service_address.is_empty() {
            return Err(Failure::new("-service-addr must be given with -listen"));
        }
        let tenancy = tenancy(&self.http, call.environment);
        let upstreams = self.upstreams.iter().map(|typed| upstream(typed, &tenancy));
        Ok(Described {
            service: self.service.clone(),
            listen: from_flags::optional(&self.listen, "0.0.0.0").doing("Invalid -listen")?,
            application: from_flags::optional(&self.service_address, "127.0.0.1")
                .doing("Invalid -service-addr")?,
            upstreams: upstreams.collect::<Result<_, _>>().doing("Invalid -upstream")?,
            tenancy,
        })
    }

    fn registration(&self) -> Result<Option<Registration>, Failure> {
        if !self.register {
            return Ok(None);
        }
        if self.service.is_empty() || self.listen.is_empty() {
            return Err(Failure::new("-register needs -service and -listen"));
        }
        let listen = from_flags::address(&self.listen, "").doing("Invalid -listen")?;
        Ok(Some(Registration::new(&self.service, &self.register_id, &listen)))
    }
}
